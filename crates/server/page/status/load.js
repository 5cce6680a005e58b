import { h } from "../src/dom.js";
import { count, duration, size } from "./format.js";
import { freshFacts, problemsOf } from "./report.js";
const ROWS_MAX = 8;
export function load(report, login) {
    const requests = report.members.flatMap((member) => freshFacts(report, member)?.requests ?? []);
    const clients = sum(requests.flatMap((it) => it.clients));
    const prefixes = sum(requests.flatMap((it) => it.prefixes));
    let content = h("div", { class: "tables" }, table("client", clients), table("key prefix", prefixes));
    if (report.is_redacted) {
        content = hidden(report, login);
    }
    else if (clients.length + prefixes.length === 0)
        content = h("p", { class: "note" }, "No requests.");
    const logOut = login.token && !report.is_redacted && h("button", { onclick: () => location.reload() }, "Log out");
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
function table(kind, shares) {
    const rows = shares.map(({ name, requests, bytes, time_us }) => h("tr", {}, h("th", { scope: "row" }, h("bdi", {}, name || '""')), [count(requests), size(bytes), duration(time_us / 1000)].map((text) => h("td", {}, text))));
    const columns = [kind, "requests", "bytes", "time"].map((name) => h("th", { scope: "col" }, name));
    return rows.length > 0 && h("table", {}, h("thead", {}, h("tr", {}, columns)), h("tbody", {}, rows));
}
