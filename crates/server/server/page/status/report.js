export const HOUR_MS = 3_600_000;
const FRESH_MS = 3500;
export function parse(json) {
    const visible = (character) => `\\u{${character.codePointAt(0).toString(16)}}`;
    return JSON.parse(json, (_, value) => typeof value === "string" ? value.replace(/[\p{Cc}\p{Cf}\p{Zl}\p{Zp}]/gu, visible) : value);
}
export function merge(old, report) {
    const points = report.history ?? [];
    const until = points[0]?.at_ms ?? report.now_ms + 1;
    const earlier = old?.history.filter(({ at_ms }) => at_ms < until && at_ms > report.now_ms - HOUR_MS) ?? [];
    const byTerm = new Map(old?.elections.slice(-100).map((election) => [election.term, election]));
    for (const election of report.elections) {
        if (!((byTerm.get(election.term)?.at_ms ?? election.at_ms) < election.at_ms))
            byTerm.set(election.term, election);
    }
    const elections = [...byTerm.values()].sort((one, other) => one.term - other.term);
    return { ...report, history: [...earlier, ...points], elections };
}
export function nameOf(report, id) {
    return report.members.find((member) => member.id === id)?.name || id;
}
export function problemsOf(report, member) {
    return report.verdict.problems.filter((problem) => problem.member === (member.name || member.id));
}
export function isRemoved(report) {
    return report.removed?.includes(report.observer) ?? false;
}
export function isStopped(report, member) {
    return problemsOf(report, member).some(({ cause }) => cause === "down" || cause === "hung");
}
export function freshFacts(report, member) {
    const { facts } = member;
    if (!facts || facts.age_ms >= FRESH_MS || isStopped(report, member))
        return undefined;
    const hasSuccessor = report.members.some((it) => it.facts?.role === "leader" && it.facts.term > facts.term);
    return facts.role === "leader" && hasSuccessor ? undefined : facts;
}
