/** Functions for the steps of a run: the state after a step, and how it came about. */

import type { Action, ActionKind, Event, Moments, Run, State, Step, Time } from "./engine.js";

/**
 * The run in which the visitor acts at this time. Later actions are dropped, because they belong to
 * what would have happened otherwise. If a rule is broken or restored, they are kept: the question is
 * then what the same actions lead to.
 */
export function act(run: Run, at: Time, kind: ActionKind): Run {
  const earlier = run.actions.filter((action) => action.at <= at);
  const keepsLater = kind.do === "breakRule" || kind.do === "restoreRules";
  const later = keepsLater ? run.actions.slice(earlier.length) : [];
  const actions = [...earlier, { at, ...kind }, ...later];
  return { ...run, actions, until: Math.max(run.until, at) };
}

/** The actions of a run that the original one does not have. */
export function addedTo(original: Run, { actions }: Run): Action[] {
  const scripted = [...original.actions];
  return actions.filter((action) => {
    const same = scripted.findIndex((other) => isEqual(action, other));
    if (same >= 0) scripted.splice(same, 1);
    return same < 0;
  });
}

export function isEqual(one: unknown, other: unknown): boolean {
  return one === other || (contains(one, other) && contains(other, one));
}

const restored = new WeakMap<Moments, State[]>();

/**
 * The state after a step; before the first one for -1. Treat it as read-only: states share the parts
 * that are equal, so `===` tells whether a part has changed.
 */
export function stateAfter(moments: Moments, step: number): State {
  if (step < 0) return moments.start;
  const states = restored.get(moments) ?? [];
  restored.set(moments, states);
  while (states.length <= step) {
    const before = states[states.length - 1] ?? moments.start;
    const next = moments.steps[states.length];
    if (next === undefined) throw new RangeError(`there is no step ${step}`);
    states.push(merge(before, next.patch ?? {}) as State);
  }
  return states[step]!;
}

/** The last step at or before this time; -1 if there is none. */
export function stepAt(moments: Moments, time: Time): number {
  let from = 0;
  let until = moments.steps.length;
  while (from < until) {
    const middle = (from + until) >> 1;
    if (moments.steps[middle]!.at <= time) from = middle + 1;
    else until = middle;
  }
  return from - 1;
}

/** The step at which this action of the run takes place; -1 if it is not evaluated yet. */
export function stepOfAction({ steps }: Moments, action: number): number {
  return steps.findIndex(({ event }) => event.type === "action" && event.action === action);
}

/** The steps that led to this one, the latest first. */
export function causes(moments: Moments, step: number): number[] {
  const found: number[] = [];
  for (let at = moments.steps[step]?.cause; at !== undefined; at = moments.steps[at]?.cause) {
    found.push(at);
  }
  return found;
}

/**
 * The last step up to `step` that changed this part of the state, for example
 * `["servers", 2, "role"]`. Answers why something is as it is. -1: it was so from the beginning.
 */
export function lastChange(moments: Moments, step: number, path: (string | number)[]): number {
  const touches = (patch: unknown) => {
    for (const key of path) {
      if (!isObject(patch)) return patch === null;
      if (!(key in patch)) return false;
      patch = patch[key];
    }
    return true;
  };
  let at = step;
  while (at >= 0 && !touches(moments.steps[at]?.patch ?? {})) at--;
  return at;
}

/** Part of a step, for example `{ server: 2, event: { type: "voteRefused" } }`. */
export type Pattern = Partial<Omit<Step, "event">> & { event?: { type: Event["type"] } & object };

/** The first step from `from` on that contains this pattern; -1 if there is none. */
export function find(moments: Moments, pattern: Pattern, from = 0): number {
  for (let at = from; at < moments.steps.length; at++) {
    if (contains(moments.steps[at], pattern)) return at;
  }
  return -1;
}

const others: Event["type"][] = [
  "sent",
  "delivered",
  "lost",
  "timeout",
  "heartbeat",
  "writing",
  "durable",
  "applied",
  "compacted",
  "restored",
  "redirected",
  "asked",
  "replied",
];

/** Whether this is a step for "next decision": of the algorithm, the visitor or the client. */
export function isDecision(step: Step): boolean {
  return !others.includes(step.event.type);
}

/** Whether an object has all fields of another one, at any depth. Lists must have the same length. */
export function contains(whole: unknown, part: unknown): boolean {
  if (Array.isArray(part)) {
    return (
      Array.isArray(whole) && whole.length === part.length && part.every((it, at) => contains(whole[at], it))
    );
  }
  if (!isObject(part)) return whole === part;
  return isObject(whole) && Object.keys(part).every((key) => contains(whole[key], part[key]));
}

/** Applies a JSON merge patch (RFC 7396). The parts that it does not change are shared. */
function merge(target: unknown, patch: unknown): unknown {
  if (!isObject(patch)) return patch;
  const merged: Record<string, unknown> = isObject(target) ? { ...target } : {};
  for (const [key, value] of Object.entries(patch)) {
    if (value === null) delete merged[key];
    else merged[key] = merge(merged[key], value);
  }
  return merged;
}

function isObject(value: unknown): value is Record<string, unknown> {
  return typeof value === "object" && value !== null && !Array.isArray(value);
}
