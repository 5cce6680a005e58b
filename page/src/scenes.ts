/**
 * The types of the scenes. `scenes.json` contains the scenes in their order, and `text/en.json` their
 * texts.
 */

import type { ActionKind, Run, Time } from "./engine.js";
import type { Pattern } from "./moments.js";

export interface Scene {
  /** Its name in links and in the texts, for example `split-vote`. */
  id: string;
  /** Contains all moments. */
  run: Run;
  /** Where the story stops. The scene opens at the first one, and sets its task at the last one. */
  moments: Moment[];
  task?: Task;
}

export interface Moment {
  /** The first such step after the previous moment. Absent: the beginning of the run. */
  at?: Pattern;
  /** What the page shows from this moment on, also in later scenes. */
  introduces?: Part[];
  /** Shows the fields of the message that this step sends, or that caused it. */
  showsMessage?: true;
}

/** A part of the page, with the controls that belong to it. `everything` is all of them, and the rest. */
export type Part =
  | "actions"
  | "roles"
  | "time"
  | "terms"
  | "suspend"
  | "messages"
  | "votes"
  | "why"
  | "logs"
  | "commit"
  | "progress"
  | "history"
  | "network"
  | "rules"
  | "properties"
  | "disks"
  | "data"
  | "requests"
  | "retries"
  | "snapshots"
  | "membership"
  | "clocks"
  | "everything";

export interface Task {
  /** The visitor must go back, and act up to this time. */
  before?: Time;
  steps: TaskStep[];
  /** The task is solved at the first such step after its last action. */
  goal: Pattern;
  /** Any actions may lead to the goal. The steps are only one way. */
  isOpen?: true;
  /** The steps are shown only on request. */
  isSecret?: true;
  /** Steps that show why an attempt failed, by the names of their hints. */
  misses?: Record<string, Pattern>;
}

export interface TaskStep {
  does: ActionKind;
  /** Actions that contain this count, too. */
  like?: object;
  /** Time runs up to the next such step, and then waits for the visitor. Absent: it waits at once. */
  until?: Pattern;
}

/** The texts of a language. `**bold**` is the only markup. */
export interface Texts {
  scenes: Record<string, SceneText>;
  /** The last scene shows these sentences. */
  summary: string[];
  /** What each mutation breaks, as the rule that is switched off. */
  mutations: Record<string, string>;
  /** The safety properties. */
  properties: Record<string, { name: string; text: string }>;
}

/** These texts contain no numbers. They name facts of the run in braces: see `facts.ts`. */
export interface SceneText {
  title: string;
  /** One for each moment. */
  moments: string[];
  question?: string;
  /** One for each step of the task. The bold words name the controls to use, in their order. */
  steps?: string[];
  /** Shown at the goal, or at the last moment of a scene without a task. */
  answer: string;
  /** Why Raft works this way, with the section of the paper. */
  reason: string;
  /** What the scene shows that the paper does not have. */
  beyond?: string;
  misses?: Record<string, string>;
  /** Shown after any action that does not solve an open task. */
  hint?: string;
}
