/** A scene while it is open: how far its story has come, and what the page shows so far. */

import type { Track } from "./history.js";
import { find } from "./moments.js";
import type { Part, Scene, SceneText } from "./scenes.js";
import { story } from "./text.js";

export class Lesson {
  readonly text: SceneText;
  /** The steps of the moments, in the run of the scene. */
  readonly milestones: number[] = [];
  /** How many moments the visitor has seen. Going back does not lower it. */
  reached = 1;
  /** The visitor has asked for the steps of a secret task. */
  isRevealed = false;
  private readonly known: Part[];

  constructor(
    readonly scene: Scene,
    /** The run of the scene, without actions of the visitor. */
    readonly track: Track,
    earlier: Scene[],
  ) {
    this.text = story.scenes[scene.id]!;
    this.known = earlier.flatMap(({ moments }) => moments.flatMap(({ introduces = [] }) => introduces));
    for (const { at } of scene.moments) {
      this.milestones.push(at ? find(track.moments, at, (this.milestones.at(-1) ?? -1) + 1) : -1);
    }
  }

  /** Whether the story has reached its end, and so its task. */
  get isAsked(): boolean {
    return this.reached === this.milestones.length;
  }

  shows(part: Part): boolean {
    const seen = this.scene.moments.slice(0, this.reached).flatMap(({ introduces = [] }) => introduces);
    return [...this.known, ...seen].some((known) => known === part || known === "everything");
  }
}
