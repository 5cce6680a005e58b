/** Answers "why?" for a step, a server, a message or a log entry, with the numbers and the rule. */
import { copiesOf, leaderOf, majority } from "./cluster.js";
import { committedIn } from "./history.js";
import { messageBehind } from "./messages.js";
import { causes, lastChange, stateAfter } from "./moments.js";
import { inFull, say, sayBody, sayEntry } from "./say.js";
import { capitalize, story, t } from "./text.js";
const glosses = {
    action: "gloss.action",
    simulated: "gloss.simulated",
    termAdopted: "gloss.termAdopted",
    preVoteStarted: "gloss.preVoteStarted",
    electionStarted: "gloss.electionStarted",
    voteGranted: "gloss.voteGranted",
    voteTaken: "gloss.voteTaken",
    logBehind: "gloss.logBehind",
    elected: "gloss.elected",
    following: "gloss.following",
    quorumLost: "gloss.quorumLost",
    staleLeader: "gloss.staleLeader",
    appendRejected: "gloss.appendRejected",
    truncated: "gloss.truncated",
    backTracked: "gloss.backTracked",
    membershipInForce: "gloss.membershipInForce",
    durable: "gloss.durable",
    diskReplaced: "gloss.diskReplaced",
    leaderHeard: "gloss.leaderHeard",
    leasePromised: "gloss.leasePromised",
};
/** `at` is the step after which the visitor asks. */
export function explain(track, at, thing) {
    switch (thing.type) {
        case "step":
            return explainStep(track, thing.step, t("why.step"));
        case "server":
            return explainServer(track, at, thing.server);
        case "message":
            return explainMessage(track, thing.message);
        case "entry":
            return explainEntry(track, at, thing.server, thing.index);
    }
}
function explainStep(track, at, title) {
    const { moments, history } = track;
    const step = moments.steps[at];
    const explanation = { title, answer: say(track, at), step: at, more: [] };
    if (!step)
        return explanation;
    const { event } = step;
    const reason = "reason" in event && typeof event.reason === "object" ? event.reason.type : undefined;
    const isJoint = event.type === "membershipInForce" && event.isJoint;
    const commit = event.type === "committed" && glossOfCommit(track, at, event);
    const gloss = isJoint
        ? "gloss.membershipJoint"
        : commit || (glosses[reason ?? event.type] ?? glosses[event.type]);
    if (event.type === "broken")
        explanation.gloss = story.properties[event.breach.property]?.text;
    else if (gloss)
        explanation.gloss = reasonAt(track, at, gloss);
    explanation.message = messageBehind(track, at);
    if (step.rule)
        explanation.rule = step.rule;
    const evidence = evidenceOf(track, at);
    if (evidence)
        explanation.evidence = evidence;
    const earlier = causes(moments, at).filter((cause) => history.stops.includes(cause));
    explanation.more = earlier
        .slice(0, 3)
        .map((cause) => ({ label: say(track, cause), thing: { type: "step", step: cause } }));
    return explanation;
}
function glossOfCommit({ moments }, at, event) {
    if (!event.storedBy)
        return "gloss.leaderCommit";
    const leader = stateAfter(moments, at).servers[moments.steps[at].server ?? 0];
    const isOld = (leader?.log[event.through]?.term ?? leader?.term) !== leader?.term;
    return isOld ? "gloss.committedOld" : "gloss.committed";
}
/** The reasons of the paper assume all of its rules. */
function reasonAt({ run, moments }, at, gloss) {
    const now = moments.steps[at]?.at ?? 0;
    const isBroken = run.actions.some((action) => action.do === "breakRule" && action.at <= now);
    return isBroken ? `${t(gloss)} ${t("gloss.ruleOff")}` : t(gloss);
}
function evidenceOf({ moments }, at) {
    const { event, server } = moments.steps[at];
    const state = stateAfter(moments, at);
    if (server === undefined)
        return undefined;
    // The entry that ends a joint membership can follow in the same step.
    const sets = votersOf(stateAfter(moments, at - 1).servers[server]?.membership);
    if (event.type === "elected")
        return { type: "majority", sets, agreed: event.votes };
    if (event.type === "committed" && event.storedBy)
        return { type: "majority", sets, agreed: event.storedBy };
    const compares = event.type === "voteRefused" || event.type === "preVoteRefused";
    if (!compares || event.reason.type !== "logBehind")
        return undefined;
    const row = (id, last) => ({ server: id, last, terms: termsOf(state, id, last.index) });
    return { type: "logs", rows: [row(server, event.reason.mine), row(event.candidate, event.reason.theirs)] };
}
/** The terms of the last entries up to this one. */
function termsOf(state, id, last) {
    const server = state.servers[id];
    const first = Math.max((server?.snapshot?.index ?? 0) + 1, last - 7);
    const indexes = Array.from({ length: Math.max(0, last - first + 1) }, (_, at) => first + at);
    return indexes.map((index) => server?.log[index]?.term ?? 0);
}
function explainServer(track, at, id) {
    const { moments } = track;
    const server = stateAfter(moments, at).servers[id];
    const name = inFull(id);
    if (!server)
        return { title: capitalize(name), answer: t("why.noServer"), more: [] };
    const last = (type) => {
        const found = moments.steps
            .slice(0, at + 1)
            .findLastIndex((step) => step.server === id && step.event.type === type);
        return found < 0 ? undefined : found;
    };
    const { status, role = "follower", term, vote } = server;
    const field = status === "running" ? "role" : "status";
    const decisive = role === "leader" ? last("elected") : role === "candidate" ? last("electionStarted") : undefined;
    const step = status === "running" && decisive !== undefined
        ? decisive
        : lastChange(moments, at, ["servers", id, field]);
    const title = t(status === "running" ? `why.${role}` : `why.${status}`, { server: name });
    const explanation = explainStep(track, step, title);
    if (step < 0)
        explanation.answer = t(track.recording ? "why.earlier" : "why.fromTheStart", { server: name });
    const questions = [];
    const ask = (label, part) => {
        const change = lastChange(moments, at, ["servers", id, part]);
        if (change >= 0 && change !== step)
            questions.push({ label, thing: { type: "step", step: change } });
    };
    ask(t("why.term", { server: name, term }), "term");
    if (vote !== undefined && vote !== id) {
        const voted = last("voteGranted");
        const label = t("why.vote", { server: name, vote: inFull(vote) });
        if (voted !== undefined && voted !== step)
            questions.push({ label, thing: { type: "step", step: voted } });
    }
    if (server.commit)
        ask(t("why.commit", { commit: server.commit }), "commit");
    explanation.more = questions;
    return explanation;
}
function explainMessage(track, id) {
    const journey = track.history.journeys.get(id);
    if (!journey)
        return { title: t("why.step"), answer: t("why.noMessage"), more: [] };
    const { from, to, body } = journey.message;
    const title = t("why.message", { from: inFull(from), to: inFull(to), message: sayBody(body) });
    const { steps } = track.moments;
    const sent = steps[journey.sent];
    const decided = causes(track.moments, journey.sent).find((cause) => track.history.stops.includes(cause));
    const explanation = explainStep(track, decided ?? sent?.cause ?? journey.sent, title);
    const rule = sent?.rule ?? explanation.rule;
    if (rule)
        explanation.rule = rule;
    return { ...explanation, message: journey.message };
}
function explainEntry(track, at, id, index) {
    const state = stateAfter(track.moments, at);
    const server = state.servers[id];
    const entry = server?.log[index];
    if (!server || !entry)
        return { title: t("entryNumber", { index }), answer: t("why.noEntry"), more: [] };
    const { steps } = track.moments;
    const what = entry.type === "noop" ? t("why.noop") : sayEntry(entry);
    const title = t("why.entry", { what, index });
    const leader = leaderOf(state);
    const sets = votersOf(state.servers[leader ?? id]?.membership);
    const voters = [...new Set(sets.flat())];
    const position = { index, term: entry.term };
    const agreed = copiesOf(state, position).filter((id) => voters.includes(id));
    const evidence = { type: "majority", sets, agreed };
    const decided = committedIn(track, position);
    if (decided <= at) {
        const event = steps[decided]?.event;
        if (event?.type !== "committed")
            return { title, answer: t("why.earlier"), evidence, more: [] };
        const explanation = explainStep(track, decided, title);
        if (event.through > index)
            explanation.answer += ` ${t("why.withLater", { index })}`;
        return explanation;
    }
    const now = leader === undefined ? 0 : state.servers[leader].term;
    const isReplaced = leader !== undefined && state.servers[leader].log[index]?.term !== entry.term && now > entry.term;
    const isEnough = sets.every((set) => set.filter((id) => agreed.includes(id)).length >= majority(set));
    const reasons = [
        [isReplaced, "why.replaced"],
        [entry.term < now, "why.notCounted"],
        [!isEnough, sets.length > 1 ? "why.notJoint" : "why.notCommitted"],
        [leader === undefined, "why.noLeader"],
    ];
    const answer = t(reasons.find(([applies]) => applies)?.[1] ?? "why.notHeard", {
        term: entry.term,
        now,
        copies: agreed.length,
        voters: voters.length,
        needed: majority(voters),
        leader: inFull(leader),
    });
    return { title, answer, gloss: t("gloss.commitRule"), evidence, rule: "SL.7", more: [] };
}
/** The sets of voters of which each needs a majority. */
function votersOf(membership) {
    const { voters = [], outgoing } = membership ?? {};
    return outgoing ? [outgoing, voters] : [voters];
}
