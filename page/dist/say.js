/** Says in one sentence what a step, a message or an entry is, with its numbers. */
import { keyOf } from "./cluster.js";
import { properties, } from "./engine.js";
import { stateAfter } from "./moments.js";
import { capitalize, list, ms, plain, story, t } from "./text.js";
/** More letters are too many for a sentence. */
const LONG = 220;
export const inFull = (id) => (id === undefined ? t("client") : t("server", { id }));
export const inShort = (id) => (id === undefined ? t("client") : `S${id}`);
/** A sentence for a step. It can contain bold parts, for `rich` or `plain`. */
export function say(track, at, name = inFull) {
    const step = track.moments.steps[at];
    if (!step)
        return t("step.start");
    const { event } = step;
    const server = name(step.server);
    switch (event.type) {
        case "action":
            return sayAction(track, at, event, name);
        case "sent":
        case "delivered":
            return t(`step.${event.type}`, sending(track, event.message, name));
        case "lost":
            return t("step.lost", {
                ...sending(track, event.message, name),
                reason: t(`lost.${event.reason}`, { to: name(messageOf(track, event.message)?.to) }),
            });
        case "writing":
            if (event.truncateFrom && !event.snapshot)
                return t("step.replacing", { server, index: event.truncateFrom });
            return t("step.writing", { server, content: list(sayWrite(event, name)) });
        case "answered":
            return sayAnswer(track, at, event.request, event.result);
        case "redirected":
            return event.leader === undefined
                ? t("step.redirectedNowhere")
                : t("step.redirected", { leader: name(event.leader) });
        case "broken":
            return sayBreach(track, at, event.breach, name);
        case "simulated":
            return `${capitalize(shorten(event.text))}.`;
        case "asked":
        case "replied": {
            const request = stateAfter(track.moments, at).requests[event.request];
            if (!request)
                return "";
            const { client = 0, command, result } = request;
            const values = { client, command: sayCommand(command), value: result?.value ?? "" };
            return t(`step.${event.type}`, { server, ...values });
        }
        case "voteRefused":
        case "preVoteRefused": {
            const reason = sayRefusal(track, at, event.reason, event.candidate, name);
            return t(`step.${event.type}`, { server, candidate: name(event.candidate), reason });
        }
        case "elected": {
            const { term, votes, voters } = event;
            return t("step.elected", { server, term, votes: votes.length, voters });
        }
        case "committed": {
            const values = { server, through: event.through, what: whatIs(track, at, event.through) };
            const { storedBy, voters } = event;
            if (!storedBy || !voters)
                return t("step.committedLater", values);
            const { membership } = stateAfter(track.moments, at - 1).servers[track.moments.steps[at].server];
            if (membership.outgoing) {
                const copies = (set) => set.filter((id) => storedBy.includes(id)).length;
                const old = { old: copies(membership.outgoing), olds: membership.outgoing.length };
                const next = { new: copies(membership.voters), news: membership.voters.length };
                return t("step.committedJoint", { ...values, ...old, ...next });
            }
            return t("step.committed", { ...values, copies: storedBy.length, voters });
        }
        case "appendRejected":
            return t("step.appendRejected", { server, leader: name(event.leader), ...position(event.prevLog) });
        case "truncated":
            return t("step.truncated", {
                server,
                first: event.from,
                last: event.last.index,
                count: event.last.index - event.from + 1,
            });
        case "backTracked": {
            // The follower's hint is only a bound. The leader also skips its own entries of later terms.
            const known = stateAfter(track.moments, at).servers[step.server ?? 0]?.followers?.[event.follower];
            const values = { server, follower: name(event.follower), next: known?.next ?? 0 };
            return t(known?.flow === "snapshot" ? "step.needsSnapshot" : "step.backTracked", values);
        }
        case "membershipInForce":
            return t(event.isJoint ? "step.membershipJoint" : "step.membershipInForce", {
                server,
                index: event.at,
            });
        case "changeRefused": {
            const { type, server: about } = event.reason;
            return t("step.changeRefused", { server, reason: t(`changeRefused.${type}`, { about: name(about) }) });
        }
        case "transferRefused": {
            const { type, server: about } = event.reason;
            return t("step.transferRefused", {
                server,
                reason: t(`transferRefused.${type}`, { about: name(about) }),
            });
        }
        case "staleLeader":
            return t("step.staleLeader", {
                server,
                from: name(event.from),
                theirs: event.theirs,
                mine: event.mine,
            });
        case "compacted":
        case "restored":
        case "snapshotInstalled":
        case "snapshotCovered":
            return t(`step.${event.type}`, { server, index: event.last.index });
        case "applied":
            return t("step.applied", {
                server,
                first: event.first,
                last: event.last,
                count: event.last - event.first + 1,
            });
        case "stopped":
            return t("step.stopped", { server, reason: event.reason });
        case "other":
            return t("step.other", { server, text: event.text });
        case "secondLeader":
        case "transferTaken":
            return t(`step.${event.type}`, { server, from: name(event.from) });
        case "termAdopted":
            return t("step.termAdopted", { server, from: event.from, to: event.to });
        default:
            return t(`step.${event.type}`, { server, ...simple(event, name) });
    }
}
function sayBreach(track, at, breach, name) {
    const { servers, entry, text } = breach;
    const known = properties.find((property) => property === breach.property);
    const request = Object.values(stateAfter(track.moments, at).requests).find((request) => request.entry?.index === entry?.index && request.entry?.term === entry?.term);
    const values = {
        server: name(servers[0]),
        other: name(servers[1]),
        index: entry?.index ?? 0,
        term: entry?.term ?? stateAfter(track.moments, at).servers[servers[1] ?? 0]?.term ?? 0,
        command: request ? sayCommand(request.command) : t("entryNumber", { index: entry?.index ?? 0 }),
    };
    const what = text ? `${capitalize(shorten(text))}.` : known ? t(`breach.${known}`, values) : "";
    return t("step.broken", { property: story.properties[breach.property]?.name ?? breach.property, what });
}
/** A recording can contain reports of any length. The command that repeats the run prints them in full. */
function shorten(text) {
    return text.length > LONG ? `${text.slice(0, LONG)} …` : text;
}
/** The numbers of an event whose fields are only terms and servers. */
function simple(event, name) {
    const servers = ["candidate", "leader", "follower", "to"];
    const fields = Object.entries(event).filter(([, value]) => typeof value === "number");
    return Object.fromEntries(fields.map(([key, value]) => [key, servers.includes(key) ? name(value) : value]));
}
export function position({ term, index }) {
    return { term, index };
}
function sayRefusal({ moments }, at, reason, candidate, name) {
    const { server = 0, event } = moments.steps[at];
    const own = stateAfter(moments, at).servers[server];
    switch (reason.type) {
        case "voteTaken":
            return reason.by === server
                ? t("refusal.votedForItself")
                : t("refusal.voteTaken", { by: name(reason.by) });
        case "logBehind": {
            const { mine, theirs } = reason;
            const key = theirs.index === 0
                ? "refusal.logEmpty"
                : mine.term === theirs.term
                    ? "refusal.logShorter"
                    : "refusal.logOlder";
            return t(key, {
                candidate: name(candidate),
                mine: mine.index,
                myTerm: mine.term,
                theirs: theirs.index,
                theirTerm: theirs.term,
            });
        }
        case "staleTerm":
            return event.type === "preVoteRefused"
                ? t("refusal.termBegun", { mine: own?.term ?? reason.theirs })
                : t("refusal.staleTerm", { theirs: reason.theirs });
        case "leasePromised":
            return t("refusal.leasePromised", { to: name(reason.to) });
        case "leaderHeard":
            if (own?.role === "leader")
                return t("refusal.leads");
            return t("refusal.leaderHeard", { leader: reason.leader ? name(reason.leader) : t("aLeader") });
        case "diskReplaced":
            return t("refusal.diskReplaced");
        case "other":
            return reason.text;
    }
}
function sayAction(track, at, event, name) {
    const action = track.run.actions[event.action];
    if (!action)
        return "";
    if (event.refused === "noSuchMessage")
        return t("step.noSuchMessage");
    const text = sayWish(track, at, action, name);
    return event.refused
        ? t("step.refused", { text: plain(text).replace(/\.$/, ""), reason: t(`refused.${event.refused}`) })
        : text;
}
function sayWish(track, at, action, name) {
    const requests = stateAfter(track.moments, at).requests;
    const command = (id) => (requests[id] ? sayCommand(requests[id].command) : "");
    switch (action.do) {
        case "slowDisk":
            return action.factor === 1
                ? t("do.normalDisk", { server: name(action.server) })
                : t("do.slowDisk", { server: name(action.server), factor: action.factor });
        case "setClock":
            return t("do.setClock", { server: name(action.server), percent: Math.round(action.speed * 100) });
        case "cut":
            return t("do.cut", { links: sayLinks(action.links), count: action.links.length });
        case "heal":
            return action.links ? t("do.healLinks", { links: sayLinks(action.links) }) : t("do.heal");
        case "partition":
            return t("do.partition", { groups: action.groups.map((group) => group.join(" ")).join(" | ") });
        case "hold":
        case "release":
        case "deliver":
        case "drop":
        case "duplicate":
            return t(`do.${action.do}`, sending(track, action.message, name));
        case "write":
        case "increment":
        case "read": {
            const text = sayCommand({ ...action, type: action.do });
            return action.server
                ? t("do.askServer", { command: text, server: name(action.server) })
                : t("do.ask", { command: text });
        }
        case "loseReply":
            return t("do.loseReply", { command: command(action.request) });
        case "retry":
            return t(action.forgetful ? "do.retryForgetful" : "do.retry", { command: command(action.request) });
        case "setTimeout":
            return t("do.setTimeout", { server: name(action.server), after: ms(action.after) });
        case "changeMembership":
            return t("do.changeMembership", {
                changes: list(action.changes.map((change) => sayChange(change, name))),
            });
        case "transfer":
            return t("do.transfer", { to: name(action.to) });
        case "breakRule":
            return t("do.breakRule", { rule: plain(story.mutations[action.mutation] ?? action.mutation) });
        case "restoreRules":
        case "continue":
            return t(`do.${action.do}`);
        default:
            return t(`do.${action.do}`, { server: name(action.server) });
    }
}
export function sayChange(change, name) {
    return t(`change.${change.change}`, { server: name(change.server) });
}
function sayLinks(links) {
    return list(links.slice(0, 6).map(([from, to]) => `${from}→${to}`)) + (links.length > 6 ? " …" : "");
}
/** `x = 7` */
export function sayCommand(command) {
    switch (command.type) {
        case "write":
            return `${command.key} = ${command.value}`;
        case "increment":
            return `${command.key} + 1`;
        case "read":
            return t(command.stale ? "readStale" : "read", { key: command.key });
        case "text":
            return command.text;
    }
}
/** The last write in the log of a server. */
export function sayStored({ log }) {
    const write = Object.values(log).findLast((entry) => entry.type === "write");
    return write && sayCommand(write);
}
/** What a server has applied for the key of the last request. */
export function sayApplied(state, { data = {} }) {
    const key = keyOf(state);
    return Object.hasOwn(data, key) ? `${key} = ${data[key]}` : undefined;
}
/** What an entry contains, in a few letters. */
export function sayEntry(entry) {
    switch (entry.type) {
        case "noop":
            return t("noop");
        case "write":
            return `${entry.key}=${entry.value}`;
        case "increment":
            return `${entry.key}+1`;
        case "membership":
            return t(entry.membership.outgoing ? "entry.joint" : "entry.membership");
        case "withheld":
            return "·";
        case "text":
            return entry.text;
    }
}
/** The index of an entry, and its command. */
function whatIs(track, at, index) {
    const { server } = track.moments.steps[at];
    const entry = server === undefined ? undefined : stateAfter(track.moments, at).servers[server]?.log[index];
    const isCommand = entry?.type === "write" || entry?.type === "increment" || entry?.type === "text";
    return isCommand ? t("entryWith", { index, command: sayCommand(entry) }) : t("entryNumber", { index });
}
function sayAnswer(track, at, id, result) {
    const command = stateAfter(track.moments, at).requests[id]?.command;
    const { value } = result;
    if (command?.type === "write")
        return t("step.answeredWrite", { command: sayCommand(command) });
    const key = command && "key" in command ? command.key : "";
    return value === undefined ? t("step.answeredNothing", { key }) : t("step.answered", { key, value });
}
function sayWrite(event, name) {
    const parts = [];
    const { entries, snapshot, vote, term } = event;
    if (snapshot)
        parts.push(t("write.snapshot", { index: snapshot.index }));
    if (entries)
        parts.push(t("write.entries", { ...entries, count: entries.last - entries.first + 1 }));
    if (parts.length === 0)
        parts.push(vote ? t("write.vote", { term, vote: name(vote) }) : t("write.term", { term }));
    return parts;
}
function messageOf(track, id) {
    return track.history.journeys.get(id)?.message;
}
function sending(track, id, name) {
    const message = messageOf(track, id);
    if (!message)
        return { message: t("message.other"), from: "", to: "" };
    return { message: sayBody(message.body), from: name(message.from), to: name(message.to) };
}
/** What a message is, as part of a sentence. */
export function sayBody(body) {
    switch (body.type) {
        case "append":
            if (body.entries.length === 0)
                return t("message.heartbeat");
            return t("message.append", { entries: body.entries.map(sayEntry).join(", ") });
        case "voteReply":
        case "preVoteReply":
            return t(`message.${body.type}${body.granted ? "Yes" : "No"}`);
        case "appendStored":
            return t("message.appendStored", { last: body.last });
        case "installSnapshot":
            return t("message.installSnapshot", { last: body.last.index });
        case "other":
            return body.text;
        default:
            return t(`message.${body.type}`);
    }
}
/** What a message says, in a few letters. */
export function label(message, track) {
    const { body } = message;
    switch (body.type) {
        case "preVote":
        case "requestVote":
            return t(`label.${body.type}`);
        case "preVoteReply":
        case "voteReply":
            return t(body.granted ? "label.yes" : "label.no");
        case "append": {
            const [first] = body.entries;
            if (!first)
                return "";
            return body.entries.length > 1 ? `${sayEntry(first)} +${body.entries.length - 1}` : sayEntry(first);
        }
        case "appendStored":
            return t("label.stored", { last: body.last });
        case "appendRejected":
            return t("label.no");
        case "installSnapshot":
            return t("label.snapshot", { last: body.last.index });
        case "request":
        case "reply": {
            const command = requestOf(track, body.request);
            if (body.type === "reply")
                return command?.type === "write" ? t("label.saved") : (body.result.value ?? t("noValue"));
            return command?.type === "read" ? `${command.key}?` : command ? sayCommand(command) : "";
        }
        case "redirect":
            return body.leader ? t("label.redirect", { leader: body.leader }) : t("label.noLeader");
        case "appendHeard":
            return "";
        case "other":
            return "…";
        default:
            return t(`label.${body.type}`);
    }
}
function requestOf({ moments }, id) {
    return stateAfter(moments, moments.steps.length - 1).requests[id]?.command;
}
