/**
 * The engine: evaluates a run of a Raft cluster, and returns every step of it.
 *
 * A run is plain data: a seed, the servers, and the visitor's actions with their times. The
 * engine runs the algorithm of the product (`crates/raft`) in virtual time. The same run always
 * has the same steps, and a change at some time changes no step before it. So a link to a moment
 * is a run and a time, and going back needs no request.
 *
 * Times are in microseconds of virtual time since the beginning of the run. Fields that do not
 * apply are absent, never `null`.
 */
import { call } from "./transport.js";
/** Evaluates a run. Rejects with an {@link EngineError} if the run is not valid. */
export async function evaluate(run) {
    return request("evaluate", run);
}
/**
 * Searches the shortest run in which the algorithm with this mutation loses data (or returns an
 * outdated value, for mutations of reads). `null` if there is none within the bounds of the search.
 * Takes up to a few seconds.
 */
export async function explore(mutation) {
    return request("explore", { mutation });
}
/** The run with random actions of this seed, from 0 to 2^32 - 1. Tests use such runs, too. */
export async function draw(seed) {
    return request("draw", { seed });
}
/** The rules of the paper, and the mutations. Never changes, so one call is enough. */
export async function catalog() {
    return request("catalog", {});
}
/**
 * A moment as a test: the content of a file for `crates/simulator/play/tests/moments/`, with the run, and the
 * state of all servers at this time.
 */
export async function asTest(run, at) {
    return request("test", { run, at });
}
/** The command that replays a run and prints its steps. */
export function asCommand(run) {
    return `driftless sim --run ${encode(run)}`;
}
/** A run as text for links and for {@link asCommand}: only letters, digits, `-` and `_`. */
export function encode(run) {
    const bytes = new TextEncoder().encode(JSON.stringify(run));
    const text = btoa(Array.from(bytes, (byte) => String.fromCharCode(byte)).join(""));
    return text.replaceAll("+", "-").replaceAll("/", "_").replaceAll("=", "");
}
/**
 * The run that {@link encode} returned this text for. Throws an error if the text is not one.
 * `evaluate` checks the content.
 */
export function decode(text) {
    const bytes = atob(text.replaceAll("-", "+").replaceAll("_", "/"));
    return JSON.parse(new TextDecoder().decode(Uint8Array.from(bytes, (byte) => byte.charCodeAt(0))));
}
/** The engine refused a request. The message names the reason in English. */
export class EngineError extends Error {
}
async function request(name, input) {
    const answer = JSON.parse(await call(name, JSON.stringify(input)));
    if ("error" in answer)
        throw new EngineError(answer.error);
    return answer.ok;
}
export const properties = [
    "electionSafety",
    "leaderAppendOnly",
    "logMatching",
    "leaderCompleteness",
    "stateMachineSafety",
    "readsAreFresh",
    "noLostWrite",
];
