/**
 * What the views need from a run as a whole: the ways of all messages, the roles of the servers over
 * time, and the steps that matter.
 */

import { countedIn } from "./cluster.js";
import type {
  Entry,
  Index,
  Message,
  MessageId,
  Moments,
  Position,
  Role,
  Run,
  ServerId,
  Step,
  Term,
  Time,
} from "./engine.js";
import { isDecision, stateAfter } from "./moments.js";

/** The end of a run of the simulator. */
export interface Recording extends Moments {
  format: 1;
  /** The seed of the run, as text, because it can be larger than a number here. */
  seed: string;
  /** The command that repeats the run. */
  command: string;
  /** When the recording begins and ends, in the time of the whole run. */
  from: Time;
  until: Time;
  electionTimeout: [Time, Time];
  /** What the simulator found at the end. */
  failure?: { property: string; text: string };
}

/** A run with all its steps. */
export interface Track {
  run: Run;
  moments: Moments;
  history: History;
  /** Set if the run was recorded. Then the visitor can only watch it. */
  recording?: Recording;
}

export interface History {
  journeys: Map<MessageId, Journey>;
  /** Those of the messages that were lost, in the order of time. */
  losses: Journey[];
  /** For each server, its states in the order of time. */
  spans: Map<ServerId, Span[]>;
  /** For each server, its running election timeouts. */
  timeouts: Map<ServerId, Timeout[]>;
  /** For each server, the entries that were in its log. */
  records: Map<ServerId, Stored[]>;
  /** The step in which an entry was committed first: see {@link committedIn}. */
  commits: Map<string, number>;
  /** Votes and copies, as servers count them. */
  counts: Count[];
  reigns: Reign[];
  marks: Mark[];
  /** The steps at which "next decision" stops. */
  stops: number[];
  /** When messages other than heartbeats are on their way. */
  busy: [from: Time, until: Time][];
}

/** The way of a message. */
export interface Journey {
  id: MessageId;
  message: Message;
  /** Whether it is a heartbeat, or a reply to one. */
  isRoutine: boolean;
  /** The step that sent it. */
  sent: number;
  /** The step in which it arrived or was lost. */
  end?: number;
  endAt: Time;
  fate: "travelling" | "delivered" | "lost";
  /** Where it was at these times: 0 is the sender, 1 the receiver. */
  path: { at: Time; place: number }[];
}

interface Period {
  from: Time;
  until: Time;
}

export interface Span extends Period {
  /** The step that began it. */
  step: number;
  status: "running" | "suspended" | "crashed";
  role: Role;
  term: Term;
}

export interface Timeout extends Period {
  /** When the timer was set. The visitor can change its end later. */
  setAt: Time;
  /** When it would have passed. */
  due: Time;
}

export interface Stored extends Period {
  index: Index;
  entry: Entry;
  step: number;
}

/** A candidacy, and what became of it. */
export interface Reign extends Period {
  server: ServerId;
  term: Term;
  electedAt?: Time;
}

export interface Count {
  at: Time;
  step: number;
  server: ServerId;
  count: number;
  /** Whether it was a majority. */
  isEnough: boolean;
}

export interface Mark {
  at: Time;
  step: number;
  kind: "election" | "commit" | "fault" | "repair" | "broken";
}

const faults = [
  "crash",
  "suspend",
  "slowDisk",
  "loseDisk",
  "setClock",
  "cut",
  "partition",
  "drop",
  "breakRule",
];
const repairs = ["restart", "resume", "heal", "restoreRules"];

/** Whether a message is one of those that an idle cluster sends all the time: heartbeats and their replies. */
function isRoutine({ steps }: Moments, { body }: Message, sent: number): boolean {
  if (body.type === "appendStored") return steps[steps[sent]?.cause ?? -1]?.event.type === "delivered";
  return (body.type === "append" && body.entries.length === 0) || body.type === "appendHeard";
}

export function trackOf(run: Run, moments: Moments, recording?: Recording): Track {
  const history = historyOf(run, moments, recording?.from ?? 0);
  return recording ? { run, moments, history, recording } : { run, moments, history };
}

function historyOf(run: Run, moments: Moments, from: Time): History {
  const history: History = {
    journeys: new Map(),
    losses: [],
    spans: new Map(),
    timeouts: new Map(),
    records: new Map(),
    commits: new Map(),
    counts: [],
    reigns: [],
    marks: [],
    stops: [],
    busy: [],
  };
  for (const id of Object.keys(moments.start.servers))
    follow(history, moments, -1, Number(id), run.until, from);
  moments.steps.forEach((step, at) => {
    const patch = (step.patch ?? {}) as { messages?: object; servers?: object };
    for (const id of Object.keys(patch.messages ?? {})) travel(history, moments, at, Number(id));
    for (const id of Object.keys(patch.servers ?? {}))
      follow(history, moments, at, Number(id), run.until, step.at);
    count(history.counts, moments, at);
    const kind = markOf(run, step);
    if (kind) history.marks.push({ at: step.at, step: at, kind });
    if (isStop(moments, at)) history.stops.push(at);
  });
  for (const { message, path, endAt, fate, isRoutine } of history.journeys.values()) {
    if (isRoutine) continue;
    const until = fate === "travelling" ? Math.max(endAt, path.at(-1)!.at) : endAt;
    const last = history.busy.at(-1);
    if (last && message.sentAt <= last[1] + 3000) last[1] = Math.max(last[1], until);
    else history.busy.push([message.sentAt, until]);
  }
  return history;
}

/** A message was sent, stopped, arrived or was lost. */
function travel(history: History, moments: Moments, at: number, id: MessageId): void {
  const { at: now, event } = moments.steps[at]!;
  const message = stateAfter(moments, at).messages[id];
  const journey = history.journeys.get(id);
  if (!journey) {
    if (!message) return;
    const path = [{ at: message.sentAt, place: 0 }];
    // Without a time of arrival, it waits near the sender.
    path.push(message.arrivesAt ? { at: message.arrivesAt, place: 1 } : { at: now + 6000, place: 0.25 });
    const routine = isRoutine(moments, message, at);
    history.journeys.set(id, {
      id,
      message,
      isRoutine: routine,
      sent: at,
      endAt: now,
      fate: "travelling",
      path,
    });
    return;
  }
  const place = placeOf(journey, now);
  journey.path = journey.path.filter((point) => point.at < now);
  if (message) {
    journey.message = message;
    journey.path.push({ at: now, place });
    if (message.arrivesAt) journey.path.push({ at: message.arrivesAt, place: 1 });
    return;
  }
  journey.end = at;
  journey.endAt = now;
  journey.fate = event.type === "lost" ? "lost" : "delivered";
  if (journey.fate === "lost") history.losses.push(journey);
  // A message that waited for its delivery travels just before it.
  const departure = Math.max(now - 8000, journey.path.at(-1)?.at ?? 0);
  if (journey.fate === "delivered" && place < 0.9) journey.path.push({ at: departure, place });
  journey.path.push({ at: now, place: journey.fate === "lost" ? place : 1 });
}

/** Where a message is: 0 is the sender, 1 the receiver. */
export function placeOf({ path }: Journey, time: Time): number {
  const after = path.findIndex((point) => point.at > time);
  if (after < 0) return path.at(-1)?.place ?? 0;
  const [from, to] = [path[after - 1], path[after]!];
  return from ? from.place + ((to.place - from.place) * (time - from.at)) / (to.at - from.at) : to.place;
}

/** The state of a server changed. */
function follow(history: History, moments: Moments, at: number, id: ServerId, until: Time, now: Time): void {
  const server = stateAfter(moments, at).servers[id];
  const before = at < 0 ? undefined : stateAfter(moments, at - 1).servers[id];
  if (!server) return;
  const { status, role = "follower", term } = server;

  const spans = listOf(history.spans, id);
  const span = spans.at(-1);
  if (!span || span.status !== status || span.role !== role || span.term !== term) {
    if (span) span.until = now;
    spans.push({ from: now, until, step: at, status, role, term });
    reign(history.reigns, id, now, until, status === "crashed" ? "follower" : role, term);
  }

  const timeouts = listOf(history.timeouts, id);
  const timeout = timeouts.at(-1);
  const { timeout: running } = server;
  if (running?.from !== timeout?.setAt || running?.until !== timeout?.due || !running) {
    if (timeout) timeout.until = Math.min(timeout.until, now);
    if (timeout?.from === now) timeouts.pop();
    if (running) timeouts.push({ setAt: running.from, from: now, until, due: running.until });
  }

  const records = listOf(history.records, id);
  if (server.log !== before?.log) {
    for (const [key, entry] of Object.entries(server.log)) {
      const index = Number(key);
      const last = before?.log[index];
      if (last === entry) continue;
      if (last?.term === entry.term) continue;
      end(records, index, now);
      records.push({ index, entry, step: at, from: now, until });
    }
    for (const key of Object.keys(before?.log ?? {})) {
      if (!(Number(key) in server.log) && Number(key) > (server.snapshot?.index ?? 0))
        end(records, Number(key), now);
    }
  }
  // A follower's commit index can cover entries that it is just about to replace.
  if (at < 0 || (role === "leader" && (server.commit !== before?.commit || before?.role !== role))) {
    for (const [index, entry] of Object.entries(server.log)) {
      const key = `${index} ${entry.term}`;
      if (Number(index) <= (server.commit ?? 0) && !history.commits.has(key)) history.commits.set(key, at);
    }
  }
}

/** The step from which on an entry is committed, whether all its holders know that or not. */
export function committedIn({ history }: Track, { index, term }: Position): number {
  return history.commits.get(`${index} ${term}`) ?? Number.POSITIVE_INFINITY;
}

function count(counts: Count[], moments: Moments, step: number): void {
  const { at, server, event } = moments.steps[step]!;
  if (server === undefined) return;
  const agreed = countedIn(event);
  if (agreed) counts.push({ at, step, server, count: agreed.length, isEnough: true });
  const votes = (when: number) => stateAfter(moments, when).servers[server]?.votes?.length ?? 0;
  const now = votes(step);
  if (now > 0 && now !== votes(step - 1)) counts.push({ at, step, server, count: now, isEnough: false });
}

function end(records: Stored[], index: Index, now: Time): void {
  const last = records.findLast((record) => record.index === index);
  if (last) last.until = Math.min(last.until, now);
}

/** Follows candidacies and leaderships. */
function reign(reigns: Reign[], server: ServerId, now: Time, until: Time, role: Role, term: Term): void {
  const last = reigns.findLast((reign) => reign.server === server);
  const continues = last && last.until === until && last.term === term;
  if (continues && role === "leader") last.electedAt ??= now;
  else if (!continues || role === "follower" || role === "preCandidate") {
    if (last) last.until = Math.min(last.until, now);
    if (role === "candidate") reigns.push({ server, term, from: now, until });
    if (role === "leader") reigns.push({ server, term, from: now, until, electedAt: now });
  }
}

function listOf<T>(lists: Map<ServerId, T[]>, id: ServerId): T[] {
  const list = lists.get(id) ?? [];
  lists.set(id, list);
  return list;
}

function markOf(run: Run, { event }: Step): Mark["kind"] | undefined {
  switch (event.type) {
    case "electionStarted":
      return "election";
    case "committed":
      return event.storedBy && "commit";
    case "broken":
    case "stopped":
      return "broken";
    case "action": {
      const kind = run.actions[event.action]?.do ?? "";
      if (event.refused) return undefined;
      return faults.includes(kind) ? "fault" : repairs.includes(kind) ? "repair" : undefined;
    }
    case "simulated":
      return event.kind === "phase" ? undefined : event.kind;
    default:
      return undefined;
  }
}

/** Followers mostly repeat what the leader decided. Those steps are only in the complete list. */
function isStop(moments: Moments, at: number): boolean {
  const { event, server } = moments.steps[at]!;
  switch (event.type) {
    case "committed":
      return event.storedBy !== undefined;
    case "membershipInForce":
      return server !== undefined && stateAfter(moments, at).servers[server]?.role === "leader";
    case "termAdopted":
    case "following":
      return (
        server !== undefined &&
        (stateAfter(moments, at - 1).servers[server]?.role ?? "follower") !== "follower"
      );
    case "leasePromiseRenewed":
    case "leaseDropped":
      return false;
    default:
      return isDecision(moments.steps[at]!);
  }
}
