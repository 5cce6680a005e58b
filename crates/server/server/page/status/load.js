import { h } from "../src/dom.js";
import { count, duration, size } from "./format.js";
import { freshFacts, problemsOf } from "./report.js";
const ROWS_MAX = 8;
const SHARES_MAX = 10;
export function load(report, login) {
    const requests = report.members.map((member) => freshFacts(report, member)?.requests);
    const tables = [
        table("client", requests.map((it) => it?.clients)),
        table("key prefix", requests.map((it) => it?.prefixes)),
    ];
    let content = h("div", { class: "tables" }, tables);
    const isHidden = report.is_redacted || login.hasLeft;
    if (isHidden) {
        content = hidden(report, login);
    }
    else if (!tables.some(Boolean))
        content = h("p", { class: "note" }, "No requests.");
    const logOut = login.token && !isHidden && h("button", { onclick: () => login.logOut() }, "Log out");
    return h("section", { class: "load" }, h("h2", {}, "The load of the last minute"), logOut || undefined, content);
}
function hidden(report, login) {
    const observer = report.members.find(({ id }) => id === report.observer);
    const say = (text) => h("p", {}, `Clients and keys are hidden${text}`);
    if (observer?.is_witness)
        return say(": a witness does not know the users. Ask another member.");
    if (observer?.facts?.is_starting)
        return say(" while this member starts.");
    if (observer && problemsOf(report, observer).some(({ cause }) => cause === "differs")) {
        return say(" while this member replaces its state.");
    }
    return [say("."), login.form()];
}
function sum(shares) {
    const sums = new Map();
    for (const { name, requests, bytes, time_us } of shares) {
        const total = sums.get(name) ?? { name, requests: 0, bytes: 0, time_us: 0 };
        total.requests += requests;
        total.bytes += bytes;
        total.time_us += time_us;
        sums.set(name, total);
    }
    return [...sums.values()].sort((one, other) => other.time_us - one.time_us).slice(0, ROWS_MAX);
}
function table(kind, lists) {
    const bound = lists.every((list) => list && list.length < SHARES_MAX) ? "" : "≥ ";
    const rows = sum(lists.flatMap((list) => list ?? [])).map(({ name, requests, bytes, time_us }) => h("tr", {}, h("th", { scope: "row" }, h("bdi", {}, name || '""')), [count(requests), size(bytes), duration(time_us / 1000)].map((text) => h("td", {}, bound + text))));
    const columns = [kind, "requests", "bytes", "time"].map((name) => h("th", { scope: "col" }, name));
    return rows.length > 0 && h("table", {}, h("thead", {}, h("tr", {}, columns)), h("tbody", {}, rows));
}
