import { h } from "../src/dom.js";
import { ago, clock, hue, webAddress } from "./format.js";
import { help, withCode } from "./help.js";
import { isRemoved, nameOf } from "./report.js";
const STATES = { healthy: "Healthy", degraded: "Degraded", unavailable: "Unavailable" };
const SIGNS = {
    healthy: "M7 12.5l3.5 3.5 6.5-7.5",
    degraded: "M12 6.5v7M12 17.5v0",
    unavailable: "M8 8l8 8M16 8l-8 8",
};
const ELECTIONS_MAX = 6;
export function headline(report, isSilent) {
    if (report && isRemoved(report))
        return "This member was removed";
    if (isSilent)
        return "This member does not answer";
    return report ? STATES[report.verdict.state] : "Loading";
}
export function verdict(report, isSilent) {
    const isPast = isSilent || (report !== undefined && isRemoved(report));
    const state = isPast ? undefined : report?.verdict.state;
    const sign = state &&
        h("svg", { viewBox: "0 0 24 24", "aria-hidden": "true" }, h("circle", { cx: 12, cy: 12, r: 12 }), h("path", { d: SIGNS[state] }));
    return h("section", { class: `verdict is-${state ?? "unknown"}` }, h("h1", { "aria-live": "polite" }, sign, headline(report, isSilent)), isPast
        ? silence(report)
        : report && [h("p", {}, report.verdict.summary), report.verdict.problems.map(problem)]);
}
function problem({ text, remedy, link }) {
    return h("div", { class: "card" }, h("h2", {}, text), h("p", { class: "remedy" }, withCode(remedy)), help(link));
}
function silence(report) {
    if (!report)
        return h("p", {}, "The dashboard keeps trying.");
    const links = report.members
        .filter(({ id }) => id !== report.observer)
        .flatMap(({ id, client_urls }) => client_urls
        .map(webAddress)
        .map((url) => url && h("li", {}, h("bdi", {}, nameOf(report, id)), " ", h("a", { href: url.origin }, url.host))))
        .filter((link) => link);
    return [
        isRemoved(report)
            ? h("p", {}, "It no longer belongs to the cluster, and cannot tell its state.")
            : h("p", {}, "The dashboard keeps trying. It shows the last report of ", h("bdi", {}, nameOf(report, report.observer)), `, from ${clock(report.now_ms)}. The cluster was ${report.verdict.state} then.`),
        links.length > 0 && h("div", { class: "card" }, h("h2", {}, "Ask another member"), h("ul", {}, links)),
    ];
}
export function elections(report) {
    const newest = report.elections.slice(-ELECTIONS_MAX).reverse();
    const items = newest.map(({ at_ms, term, leader, reason }) => h("li", { class: hue(term) }, h("b", {}, h("i", { class: "dot is-leader" }), h("bdi", {}, nameOf(report, leader)), ` was elected in term ${term}`), reason && h("p", {}, reason), h("small", {}, `${clock(at_ms)}, ${ago(report.now_ms - at_ms)}`)));
    return h("section", { class: "elections" }, h("h2", {}, "Elections"), items.length > 0 ? h("ol", {}, items) : h("p", { class: "note" }, "None since the members started."));
}
