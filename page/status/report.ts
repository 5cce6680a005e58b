/** The JSON of `/status`, as far as the page uses it. `crates/server/diagnosis` documents the fields. */

export interface Report {
  observer: string;
  now_ms: number;
  verdict: { state: "healthy" | "degraded" | "unavailable"; summary: string; problems: Problem[] };
  members: Member[];
  elections: Election[];
  is_redacted: boolean;
  history: Point[];
  removed: string[] | null;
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
  leader: string | null;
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
  failures: number;
  leaderless_ms: number[];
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
  // A member that has restarted knows an election only from the time at which it connected.
  const byTerm = new Map(old?.elections.slice(-100).map((election) => [election.term, election]));
  for (const election of report.elections) {
    if (!((byTerm.get(election.term)?.at_ms ?? election.at_ms) < election.at_ms))
      byTerm.set(election.term, election);
  }
  const elections = [...byTerm.values()].sort((one, other) => one.term - other.term);
  return { ...report, history: [...earlier, ...points], elections };
}

/** The name of a member, or its ID if it has none or was removed. */
export function nameOf(report: Report, id: string): string {
  return report.members.find((member) => member.id === id)?.name || id;
}

export function problemsOf(report: Report, member: Member): Problem[] {
  return report.verdict.problems.filter((problem) => problem.member === (member.name || member.id));
}

/** Whether the cluster has removed the member that reports. Its verdict is then about the past. */
export function isRemoved(report: Report): boolean {
  return report.removed?.includes(report.observer) ?? false;
}

export function isStopped(report: Report, member: Member): boolean {
  return problemsOf(report, member).some(({ cause }) => cause === "down" || cause === "hung");
}

/** The facts of a member, if they describe the present. */
export function freshFacts(report: Report, member: Member): Facts | undefined {
  const { facts } = member;
  if (!facts || facts.age_ms >= FRESH_MS || isStopped(report, member)) return undefined;
  const hasSuccessor = report.members.some((it) => it.facts?.role === "leader" && it.facts.term > facts.term);
  return facts.role === "leader" && hasSuccessor ? undefined : facts;
}
