import { draw, h } from "../src/dom.js";
import { clock } from "./format.js";
import { loadHelp } from "./help.js";
import { load } from "./load.js";
import { Login } from "./login.js";
import { members } from "./members.js";
import { plots } from "./plots.js";
import { merge, nameOf, parse } from "./report.js";
import { elections, headline, verdict } from "./verdict.js";
const PAUSE_MS = 500;
const SILENCE_MS = 2500;
const TIMEOUT_MS = 10_000;
const login = new Login(render);
let report;
let isSilent = false;
function render() {
    if (document.hidden)
        return;
    document.title = `${headline(report, isSilent)} · Driftless`;
    draw(document.getElementById("page"), h("header", {}, h("b", {}, "Driftless"), report &&
        h("p", {}, "as ", h("bdi", {}, nameOf(report, report.observer)), ` saw it at ${clock(report.now_ms)}`)), h("main", { class: isSilent && "is-silent" }, h("div", { class: "side" }, verdict(report, isSilent), report && elections(report)), report && h("div", { class: "panel" }, members(report), plots(report, render), load(report, login))));
}
async function ask() {
    const { token } = login;
    const response = await fetch(`status?since=${report?.history.at(-1)?.at_ms ?? 0}`, {
        headers: token ? { authorization: token } : {},
        cache: "no-store",
        signal: AbortSignal.timeout(TIMEOUT_MS),
    });
    if (!response.ok)
        throw new Error(response.statusText);
    const text = await response.text();
    if (token !== login.token)
        return;
    report = merge(report, parse(text));
    login.hasLeft = false;
    if (report.is_redacted)
        await login.refused(token);
}
function setSilent(value) {
    isSilent = value;
    render();
}
render();
loadHelp().catch(() => { });
for (;;) {
    while (document.hidden) {
        await new Promise((resolve) => document.addEventListener("visibilitychange", resolve, { once: true }));
    }
    const silence = setTimeout(() => setSilent(true), SILENCE_MS);
    const hasFailed = await ask().then(() => false, () => true);
    clearTimeout(silence);
    setSilent(hasFailed);
    await new Promise((resolve) => setTimeout(resolve, PAUSE_MS));
}
