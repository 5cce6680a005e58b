/**
 * Recordings: the end of a run of the simulator, which runs the complete product. The page shows them like
 * its own runs, but cannot change them. `driftless sim --seed N --record FILE` writes one.
 */

import type { Run, State } from "./engine.js";
import { type Recording, type Track, trackOf } from "./history.js";
import { stateAfter } from "./moments.js";
import { label, say, sayEntry } from "./say.js";
import { t } from "./text.js";

/** The recording cannot be shown. The message says why, in the language of the page. */
export class RecordingError extends Error {}

/** Loads the recording beside the page, which `driftless sim --watch` serves. It must have this name, if one is given. */
export async function loadRecording(name?: string): Promise<Track> {
  const response = await fetch("recording.json");
  if (!response.ok) throw new RecordingError(t("noRecording"));
  const track = parseRecording(await response.text());
  if (name !== undefined && name !== nameOf(track.recording!)) throw new RecordingError(t("noRecording"));
  return track;
}

export function nameOf({ seed, until }: Recording): string {
  return `${seed}-${until}`;
}

/** Reads a recording. */
export function parseRecording(text: string): Track {
  try {
    // The page marks bold parts with control characters.
    const recording = JSON.parse(text.replaceAll(/\\u00[01][0-9a-f]/gi, " ")) as Recording;
    const { from, until, electionTimeout, command, seed } = recording;
    const isKnown =
      recording.format === 1 &&
      [from, until, ...electionTimeout].every(Number.isFinite) &&
      [command, seed].every((it) => typeof it === "string");
    if (!isKnown) throw new TypeError("this is another format");
    const run: Run = { seed: 0, setup: { servers: [], electionTimeout }, actions: [], until };
    const track = trackOf(run, recording, recording);
    check(track);
    return track;
  } catch {
    throw new RecordingError(t("badRecording"));
  }
}

/** Throws an error if the page could not show a step. */
function check(track: Track): void {
  const { moments } = track;
  checkState(moments.start);
  moments.steps.forEach((step, at) => {
    if (!Number.isFinite(step.at) || (step.cause ?? -1) >= at) throw new TypeError("a step is not valid");
    say(track, at);
    const patch = (step.patch ?? {}) as Partial<Record<keyof State, object>>;
    if (patch.servers || patch.broken || patch.cut) checkState(stateAfter(moments, at));
  });
  for (const { message } of track.history.journeys.values()) label(message, track).length;
}

function checkState({ servers, messages, requests, cut, broken }: State): void {
  const isObject = (part: unknown) => typeof part === "object" && part !== null;
  if (![messages, requests, cut, broken].every(isObject)) throw new TypeError("a part is missing");
  for (const { term, clock, disk, durable, log, membership } of Object.values(servers)) {
    const numbers = [term, clock, durable, disk.writes, ...membership.voters];
    const entries = Object.values(log).every((entry) => sayEntry(entry).length > 0 && entry.term >= 0);
    if (!entries || !numbers.every(Number.isFinite)) throw new TypeError("a server is not valid");
  }
}
