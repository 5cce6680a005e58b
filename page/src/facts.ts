/**
 * Fills the texts of the scenes with facts of the run, so that a sentence cannot disagree with the picture.
 *
 * `{term 2}` is the term of server 2. In place of a server's number, `it` is the server of the step and
 * `leader` the leader. In place of an index, `last` is the end of that server's log. `{It}` begins with a
 * capital letter. Each fact must be drawn: `tests/picture.js` reads it from the page.
 */

import {
  copiesOf,
  countedIn,
  lastIndex,
  leaderOf,
  majority,
  progressOf,
  serversOf,
  standingOf,
} from "./cluster.js";
import type { Index, Server, ServerId, State } from "./engine.js";
import type { Track } from "./history.js";
import { fieldsOf, messageBehind } from "./messages.js";
import { stateAfter } from "./moments.js";
import { inFull, sayApplied, sayCommand, sayEntry, sayStored } from "./say.js";
import { capitalize, list, t } from "./text.js";

/** What a fact is about. */
interface Subject {
  track: Track;
  step: number;
  state: State;
  /** The first argument, as it is written and as a server. */
  name: string;
  id: ServerId;
  server: Server | undefined;
  index: Index;
}

const facts: Record<string, (subject: Subject) => string | number | undefined> = {
  // Servers
  server: ({ id }) => inFull(id),
  it: ({ track, step }) => inFull(track.moments.steps[step]?.server),
  leader: ({ state }) => inFull(leaderOf(state)),
  leaders: ({ state }) => those(state, ({ role }) => role === "leader"),
  candidates: ({ state }) => those(state, ({ role }) => role === "candidate"),
  stopped: ({ state }) => those(state, ({ status }) => status !== "running"),
  outsiders: ({ state }) => those(state, (_, id) => standingOf(state, id) === "outsider"),
  old: ({ state }) => those(state, (_, id) => membershipOf(state).outgoing?.includes(id) ?? false),
  new: ({ state }) => those(state, (_, id) => membershipOf(state).voters.includes(id)),
  servers: ({ state }) => serversOf(state).length,
  running: ({ state }) => Object.values(state.servers).filter(({ status }) => status === "running").length,
  majority: ({ state }) => majority(membershipOf(state).voters),
  // The state of one
  term: ({ server }) => server?.term,
  vote: ({ server }) => inFull(server?.vote),
  counted: ({ track, step }) => countedIn(track.moments.steps[step]?.event)?.length,
  commit: ({ server }) => server?.commit,
  next: ({ state, id }) => progressOf(state, id)?.next,
  match: ({ state, id }) => progressOf(state, id)?.match,
  // Its log
  last: ({ server }) => server && lastIndex(server),
  index: ({ index }) => index,
  entry: ({ server, index }) => server?.log[index] && sayEntry(server.log[index]).replace("=", " = "),
  entryTerm: ({ server, index }) => server?.log[index]?.term,
  copies: ({ state, server, index }) =>
    copiesOf(state, { index, term: server?.log[index]?.term ?? 0 }).length,
  snapshot: ({ server }) => server?.snapshot?.index,
  // Its data
  stored: ({ server }) => server && sayStored(server),
  applied: ({ state, server }) => server && sayApplied(state, server),
  holders: ({ state, server }) =>
    Object.values(state.servers).filter((other) => server && sayStored(other) === sayStored(server)).length,
  // The message behind the step
  field: ({ track, step, name }) => {
    const message = messageBehind(track, step);
    return message && fieldsOf(message)[name];
  },
  // The client's last request
  request: ({ state }) => sayCommand(Object.values(state.requests).at(-1)!.command),
  number: ({ state }) => Object.values(state.requests).at(-1)?.number,
  answer: ({ state }) => Object.values(state.requests).findLast(({ result }) => result)?.result?.value,
};

/** The text with the facts after this step. */
export function tell(text: string, track: Track, step: number): string {
  const state = stateAfter(track.moments, step);
  return text.replace(/\{([^{}]+)\}/g, (_, words: string) => {
    const [word = "", name = "", place = ""] = words.split(" ");
    const named = { it: track.moments.steps[step]?.server, leader: leaderOf(state) };
    const id = named[name as keyof typeof named] ?? Number(name);
    const server = state.servers[id];
    const index = place === "last" && server ? lastIndex(server) : Number(place);
    const fact = word[0]!.toLowerCase() + word.slice(1);
    const value = String(facts[fact]?.({ track, step, state, name, id, server, index }) ?? t("noValue"));
    return fact === word ? value : capitalize(value);
  });
}

/** `servers 1 and 4` */
function those(state: State, isMeant: (server: Server, id: ServerId) => boolean): string {
  const ids = serversOf(state).filter((id) => isMeant(state.servers[id]!, id));
  return t("serverList", { count: ids.length, list: list(ids) });
}

function membershipOf(state: State): Server["membership"] {
  return state.servers[leaderOf(state) ?? 1]!.membership;
}
