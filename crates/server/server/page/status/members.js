import { h } from "../src/dom.js";
import { ago, count, duration, hue, NONE } from "./format.js";
import { freshFacts, isStopped, problemsOf } from "./report.js";
const PARTS = {
    applied: "applied",
    committed: "committed",
    durable: "not committed",
    volatile: "not on disk yet",
    missing: "missing",
};
const CAUSES = { "little-cpu": "too little CPU", quota: "store full" };
export function members(report) {
    const columns = ["member", "term", "end of the log", "lag", "last contact", "sync time", "round trip"];
    return h("section", { class: "members", "aria-label": "Members" }, ring(report), h("div", {}, h("table", {}, h("thead", {}, h("tr", {}, columns.map((name) => h("th", { scope: "col" }, name)))), h("tbody", {}, report.members.map((member) => row(report, member)))), h("ul", { class: "key t0" }, Object.entries(PARTS).map(([part, name]) => h("li", {}, h("i", { class: `cell is-${part}` }), name))), h("p", { class: "note" }, "Members report at different moments, so compare their lag, not their indexes.")));
}
function look(facts) {
    return facts ? `${hue(facts.term)} is-${facts.role}` : "t0 is-absent";
}
function role(member, facts) {
    if (facts.role !== "follower")
        return facts.role;
    if (member.is_witness)
        return "witness";
    return member.votes ? "follower" : "learner";
}
function causes(report, member) {
    return [
        ...new Set(problemsOf(report, member).map(({ cause }) => CAUSES[cause] ?? cause.replace("-", " "))),
    ];
}
function row(report, member) {
    const { facts, lag, last_contact_ms } = member;
    const fresh = freshFacts(report, member);
    const cell = (label, text) => h("td", { "data-label": label }, text);
    const last = facts ? `was ${role(member, facts)} ${ago(facts.age_ms)}` : "no report";
    return h("tr", { class: !fresh && "is-old" }, h("th", { scope: "row" }, h("i", { class: `dot ${look(fresh)}` }), h("bdi", {}, member.name || member.id), causes(report, member).map((cause) => [" ", h("mark", {}, cause)]), h("small", {}, fresh ? role(member, fresh) : last)), cell("term", facts ? String(facts.term) : NONE), h("td", { class: "end" }, facts ? log(facts.log, lag ?? 0, fresh !== undefined) : NONE), cell("lag", lag === null ? NONE : count(lag)), cell("last contact", fresh?.role === "leader" ? NONE : duration(last_contact_ms)), cell("sync time", duration(fresh?.disk.sync_ms)), cell("round trip", duration(fresh?.round_trip_ms)));
}
function log(log, lag, isFresh) {
    const ends = [
        ["committed", Math.min(log.committed, log.last_index)],
        ["durable", log.durable],
        ["volatile", log.last_index],
        ["missing", log.applied + lag],
    ];
    let index = log.applied;
    const parts = ends.map(([part, end]) => {
        if (end <= index)
            return undefined;
        const length = count(end - index);
        index = end;
        return cell(part, part === "missing" ? length : `+${length}`);
    });
    return h("div", { class: `log ${hue(isFresh ? log.last_term : 0)}` }, cell("applied", count(log.applied)), parts);
}
function cell(part, text) {
    const name = PARTS[part];
    return h("span", { class: `cell is-${part}`, title: name }, text, h("span", { class: "hidden" }, ` ${name} `));
}
function ring(report) {
    const total = report.members.length;
    const radius = total <= 5 ? 36 : Math.max(12, 100 * Math.sin(Math.PI / total) - 9);
    const labels = shorten(report.members.map(({ name, id }) => name || id));
    const places = report.members.map((member, at) => {
        const angle = 2 * Math.PI * (at / total - (total === 2 ? 0.25 : 0));
        const distance = total === 1 ? 0 : 100;
        const [x, y] = [distance * Math.sin(angle), -distance * Math.cos(angle)];
        return { member, facts: freshFacts(report, member), label: labels[at], x, y };
    });
    const links = places.flatMap((one, at) => places.slice(at + 1).map((other) => {
        const contacts = [
            one.facts?.links.find(({ to }) => to === other.member.id)?.contact,
            other.facts?.links.find(({ to }) => to === one.member.id)?.contact,
        ];
        const isBroken = contacts.some((it) => it === "refused" || it === "silent" || it === "failed");
        const works = contacts.includes("connected") && ![one, other].some((it) => isStopped(report, it.member));
        const [x, y] = [(one.x + other.x) / 2, (one.y + other.y) / 2];
        return [
            h("path", {
                class: isBroken || !works ? "link is-broken" : "link",
                d: `M${one.x} ${one.y}L${other.x} ${other.y}`,
            }),
            isBroken && h("path", { class: "cut", d: `M${x - 5} ${y - 5}l10 10m0 -10l-10 10` }),
        ];
    }));
    const discs = places.map(({ member, facts, label, x, y }) => h("g", { class: look(facts), transform: `translate(${x} ${y}) scale(${radius / 36})` }, h("circle", { r: 36 }), h("text", { class: width([...label]) > 5 ? "name is-long" : "name", y: -1 }, label), h("text", { y: 15 }, facts ? `term ${facts.term}` : (causes(report, member)[0] ?? "no report"))));
    const top = Math.min(0, ...places.map(({ y }) => y)) - 40;
    const bottom = Math.max(0, ...places.map(({ y }) => y)) + 40;
    return h("svg", { class: "ring", viewBox: `-140 ${top} 280 ${bottom - top}`, "aria-hidden": "true" }, links, discs);
}
function width(letters) {
    return (letters.length + letters.filter((letter) => /[MW\u1100-\u2025\u2027-\u{10ffff}]/u.test(letter)).length);
}
function shorten(names) {
    const WIDTH = 8;
    const all = names.map((name) => [...name]);
    const difference = all[0]?.findIndex((letter, at) => all.some((other) => other[at] !== letter)) ?? 0;
    return all.map((letters) => {
        if (width(letters) <= WIDTH)
            return letters.join("");
        const length = width(letters) > letters.length ? WIDTH / 2 : WIDTH - 2;
        const from = Math.max(0, Math.min(difference - length / 2, letters.length - length));
        const until = from + length;
        return `${from > 0 ? "…" : ""}${letters.slice(from, until).join("")}${until < letters.length ? "…" : ""}`;
    });
}
