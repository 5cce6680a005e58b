/** The JSON of `/status`, as far as the page uses it. `crates/diagnosis` documents the fields. */

export interface Report {
  observer: string;
  now_ms: number;
  verdict: { state: "healthy" | "degraded" | "unavailable"; summary: string; problems: Problem[] };
  members: Member[];
  elections: Election[];
  is_redacted: boolean;
  history: Point[];
}

export interface Problem {
  cause: string;
  member: string | null;
  text: string;
  remedy: string;
  link: string;
}

export interface Member {
  id: string;
  name: string;
  client_urls: string[];
  votes: boolean;
  is_witness: boolean;
  facts: Facts | null;
  lag: number | null;
  last_contact_ms: number | null;
}

export interface Facts {
  age_ms: number;
  is_starting: boolean;
  role: string;
  term: number;
  log: { last_index: number; last_term: number; durable: number; committed: number; applied: number };
  links: { to: string; contact: string }[];
  round_trip_ms: number | null;
  disk: { sync_ms: number | null };
  requests: { clients: Share[]; prefixes: Share[] };
}

export interface Share {
  name: string;
  requests: number;
  bytes: number;
  time_us: number;
}

export interface Election {
  at_ms: number;
  term: number;
  leader: string;
  reason: string;
}

export interface Point {
  at_ms: number;
  reads: number;
  writes: number;
  request_ms: number | null;
  sync_ms: number | null;
  round_trip_ms: number | null;
}

export const HOUR_MS = 3_600_000;

/** Members report each second. Older facts than this describe the past. */
const FRESH_MS = 3500;

/** Parses JSON. Characters that are invisible or reorder text become escapes, in all strings. */
export function parse<T>(json: string): T {
  const visible = (character: string) => `\\u{${character.codePointAt(0)!.toString(16)}}`;
  return JSON.parse(json, (_, value) =>
    typeof value === "string" ? value.replace(/[\p{Cc}\p{Cf}\p{Zl}\p{Zp}]/gu, visible) : value,
  );
}

/** The new report, with the history and the elections that a restarted member no longer has. */
export function merge(old: Report | undefined, report: Report): Report {
  const points = report.history ?? [];
  const until = points[0]?.at_ms ?? report.now_ms + 1;
  const earlier = old?.history.filter(({ at_ms }) => at_ms < until && at_ms > report.now_ms - HOUR_MS) ?? [];
  const firstTerm = report.elections[0]?.term ?? Number.POSITIVE_INFINITY;
  const elections = old?.elections.filter(({ term }) => term < firstTerm).slice(-100) ?? [];
  return { ...report, history: [...earlier, ...points], elections: [...elections, ...report.elections] };
}

/** The name of a member, or its ID if it has none or was removed. */
export function nameOf(report: Report, id: string): string {
  return report.members.find((member) => member.id === id)?.name || id;
}

export function problemsOf(report: Report, member: Member): Problem[] {
  return report.verdict.problems.filter((problem) => problem.member === (member.name || member.id));
}

export function isStopped(report: Report, member: Member): boolean {
  return problemsOf(report, member).some(({ cause }) => cause === "down" || cause === "hung");
}

/** The facts of a member, if they describe the present. */
export function freshFacts(report: Report, member: Member): Facts | undefined {
  const { facts } = member;
  return facts && facts.age_ms < FRESH_MS && !isStopped(report, member) ? facts : undefined;
}
