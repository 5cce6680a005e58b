/**
 * Links to moments. The fragment of the address is one of these:
 *
 * - `#split-vote`: a scene from its beginning
 * - `#split-vote/3`: its third moment
 * - `#split-vote?step=812&run=…`: the visitor's own run, after a step or at a time
 * - `#recording`: the recording that is served beside the page
 * - `#?run=…`: a run without a scene, `#?seed=42`: the run with random actions of this seed
 */

import { decode, encode, type Run, type Time } from "./engine.js";
import type { Thing } from "./why.js";

const RECORDING = "recording";

export interface Place {
  scene?: string;
  recording?: true;
  /** Tells that recording from others at the same address. */
  recorded?: string;
  showsAll?: true;
  /** From 1 on. */
  moment?: number;
  /** How many moments the visitor had seen. */
  reached?: number;
  run?: Run;
  /** The other outcome. */
  other?: Run;
  seed?: number;
  step?: number;
  time?: Time;
  view?: "lanes";
  /** What the visitor asked about. */
  why?: Thing;
}

export function toFragment(place: Place): string {
  const fields = new URLSearchParams();
  if (place.step !== undefined) fields.set("step", String(place.step));
  if (place.time !== undefined) fields.set("at", String(Math.round(place.time)));
  if (place.reached) fields.set("reached", String(place.reached));
  if (place.view) fields.set("view", place.view);
  if (place.showsAll) fields.set("show", "all");
  if (place.recorded) fields.set("of", place.recorded);
  if (place.why) fields.set("why", toText(place.why));
  if (place.run) fields.set("run", encode(place.run));
  if (place.other) fields.set("other", encode(place.other));
  const path = `#${place.recording ? RECORDING : (place.scene ?? "")}${place.moment ? `/${place.moment}` : ""}`;
  return fields.size > 0 ? `${path}?${fields}` : path;
}

/** Throws an error if a run in it is damaged. */
export function fromFragment(fragment: string): Place {
  const [path = "", query = ""] = fragment.replace(/^#/, "").split("?");
  const [scene, moment] = path.split("/");
  const fields = new URLSearchParams(query);
  const place: Place = {};
  const number = (name: string) => {
    const text = fields.get(name) ?? "";
    // The step before the first one is -1.
    return /^(-1|\d{1,15})$/.test(text) ? Number(text) : undefined;
  };
  const [step, time, seed, run, other] = [
    number("step"),
    number("at"),
    number("seed"),
    fields.get("run"),
    fields.get("other"),
  ];
  const why = fromText(fields.get("why") ?? "");
  if (scene === RECORDING) place.recording = true;
  else if (scene) place.scene = decodeURIComponent(scene);
  if (Number(moment) > 0) place.moment = Number(moment);
  if (number("reached")) place.reached = Math.max(1, number("reached")!);
  if (step !== undefined) place.step = step;
  if (time !== undefined) place.time = time;
  if (seed !== undefined) place.seed = seed;
  if (run) place.run = decode(run);
  if (other) place.other = decode(other);
  if (fields.get("view") === "lanes") place.view = "lanes";
  if (fields.get("show") === "all") place.showsAll = true;
  if (fields.has("of")) place.recorded = fields.get("of")!;
  if (why) place.why = why;
  return place;
}

/** `server-2`, `message-17`, `entry-2-5` or `step-812` */
function toText(thing: Thing): string {
  switch (thing.type) {
    case "server":
      return `server-${thing.server}`;
    case "message":
      return `message-${thing.message}`;
    case "entry":
      return `entry-${thing.server}-${thing.index}`;
    case "step":
      return `step-${thing.step}`;
  }
}

function fromText(text: string): Thing | undefined {
  const [type, first, second] = text.split("-");
  const [one, two] = [Number(first), Number(second)];
  if (!Number.isSafeInteger(one)) return undefined;
  if (type === "server") return { type, server: one };
  if (type === "message") return { type, message: one };
  if (type === "step") return { type, step: one };
  return type === "entry" && two ? { type, server: one, index: two } : undefined;
}
