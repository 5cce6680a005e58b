/** A scene while it is open: how far its story has come, and what the page shows so far. */
import { find } from "./moments.js";
import { story } from "./text.js";
export class Lesson {
    scene;
    track;
    text;
    /** The steps of the moments, in the run of the scene. */
    milestones = [];
    /** How many moments the visitor has seen. Going back does not lower it. */
    reached = 1;
    /** The visitor has asked for the steps of a secret task. */
    isRevealed = false;
    known;
    constructor(scene, 
    /** The run of the scene, without actions of the visitor. */
    track, earlier) {
        this.scene = scene;
        this.track = track;
        this.text = story.scenes[scene.id];
        this.known = earlier.flatMap(({ moments }) => moments.flatMap(({ introduces = [] }) => introduces));
        for (const { at } of scene.moments) {
            this.milestones.push(at ? find(track.moments, at, (this.milestones.at(-1) ?? -1) + 1) : -1);
        }
    }
    /** Whether the story has reached its end, and so its task. */
    get isAsked() {
        return this.reached === this.milestones.length;
    }
    shows(part) {
        const seen = this.scene.moments.slice(0, this.reached).flatMap(({ introduces = [] }) => introduces);
        return [...this.known, ...seen].some((known) => known === part || known === "everything");
    }
}
