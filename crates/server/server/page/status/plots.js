import { h } from "../src/dom.js";
import { amount, clock, duration, hue, NONE } from "./format.js";
import { HOUR_MS, nameOf } from "./report.js";
const MINUTE_MS = 60_000;
const POINT_MS = 10_000;
const rate = (value) => `${amount(value)}/s`;
const SERIES = [
    { field: "writes", name: "writes", write: rate },
    { field: "reads", name: "reads", write: rate },
    { field: "failures", name: "failed requests", write: rate },
    { field: "request_ms", name: "mean request time", write: duration },
    { field: "sync_ms", name: "slowest sync time", write: duration },
    { field: "round_trip_ms", name: "longest round trip", write: duration },
];
let pointer;
export function plots(report, render) {
    const { now_ms, history } = report;
    const age = now_ms - (history[0]?.at_ms ?? now_ms);
    const span = [5 * MINUTE_MS, 15 * MINUTE_MS, 30 * MINUTE_MS].find((span) => age < span) ?? HOUR_MS;
    const x = (ms) => Math.max(0, Math.min(100, 100 + (100 * (ms - now_ms)) / span));
    const time = pointer === undefined ? undefined : now_ms - span * (1 - pointer / 100);
    const shown = time === undefined
        ? history.findLast(({ at_ms }) => at_ms > now_ms - 2 * POINT_MS)
        : history.find(({ at_ms }) => at_ms >= time && at_ms - POINT_MS <= time);
    const handlers = {
        onpointermove: (event) => {
            const { left, width } = event.currentTarget.getBoundingClientRect();
            pointer = (100 * (event.clientX - left)) / width;
            render();
        },
        onpointerleave: () => {
            pointer = undefined;
            render();
        },
    };
    const rows = SERIES.map(({ field, name, write }) => {
        const highest = Math.max(0, ...history.map((point) => point[field] ?? 0));
        const top = roundUp(highest);
        const value = shown?.[field] ?? null;
        const { line, area } = steps(history, x, (point) => typeof point[field] === "number" ? 100 - (100 * point[field]) / top : null);
        const marks = report.elections
            .filter(({ at_ms }) => x(at_ms) > 0)
            .map(({ at_ms, term }) => h("path", { class: `election ${hue(term)}`, d: `M${x(at_ms)} 0v100` }));
        return h("div", { class: "plot" }, h("p", {}, h("span", {}, name), h("b", {}, value === null ? NONE : write(value))), h("div", { class: "scale", "aria-hidden": "true" }, h("span", {}, write(top)), h("span", {}, "0")), h("svg", {
            viewBox: "0 0 100 100",
            preserveAspectRatio: "none",
            role: "img",
            "aria-label": `${name}: at most ${write(highest)}`,
            ...handlers,
        }, h("path", { class: "grid", d: "M0 0h100M0 100h100" }), h("path", { class: "area", d: area }), h("path", { class: "line", d: line }), marks, pointer !== undefined && h("path", { class: "pointer", d: `M${pointer} 0v100` })));
    });
    const title = span === HOUR_MS ? "The last hour" : `The last ${span / MINUTE_MS} minutes`;
    return h("section", { class: "plots" }, h("h2", {}, title, time !== undefined && h("small", {}, ` values at ${clock(time)}`)), terms(report, x), rows, axis(now_ms, span, x));
}
function roundUp(value) {
    if (value <= 0)
        return 1;
    const power = 10 ** Math.floor(Math.log10(value));
    return power * ([1, 2, 5].find((factor) => power * factor >= value) ?? 10);
}
function steps(history, x, y) {
    let [line, area] = ["", ""];
    let last = Number.NEGATIVE_INFINITY;
    for (const point of history) {
        const height = y(point)?.toFixed(1);
        if (height === undefined)
            continue;
        const continues = point.at_ms - last < 1.5 * POINT_MS;
        const [from, until] = [continues ? last : point.at_ms - POINT_MS, point.at_ms].map((ms) => x(ms).toFixed(2));
        line += `${continues ? "L" : "M"}${from} ${height}H${until}`;
        area += `M${from} 100V${height}H${until}V100z`;
        last = point.at_ms;
    }
    return { line, area };
}
function terms(report, x) {
    const bands = report.elections.map(({ at_ms, term, leader }, at) => {
        const from = x(at_ms);
        const width = x(report.elections[at + 1]?.at_ms ?? report.now_ms) - from;
        const text = `term ${term}: ${nameOf(report, leader)}`;
        const label = [text, `term ${term}`].find(({ length }) => length + 2 < width);
        return (width > 0 &&
            h("svg", { class: hue(term), x: `${from}%`, width: `${width}%` }, h("rect", { width: "100%", height: "100%", rx: 2 }, h("title", {}, text)), label && h("text", { class: width < 3 * label.length + 3 && "is-tight", x: 6, y: 14 }, label)));
    });
    const gaps = leaderless(report).map(({ from, until }) => {
        const width = x(until) - x(from);
        return (width > 0 &&
            h("svg", { class: "gap", x: `${x(from)}%`, width: `${width}%` }, h("rect", { width: "100%", height: "100%" }, h("title", {}, `no leader for ${duration(until - from)}`)), width > 11 && h("text", { class: width < 30 && "is-tight", x: 6, y: 14 }, "no leader")));
    });
    const label = `terms; times without a leader: ${gaps.filter(Boolean).length}`;
    return h("div", { class: "terms" }, h("p", {}, "terms"), h("svg", { role: "img", "aria-label": label }, bands, gaps));
}
function leaderless({ history, members, observer, now_ms }) {
    const times = [];
    for (const until of history.flatMap((point) => point.leaderless_ms ?? [])) {
        const last = times.at(-1);
        if (last && until - last.until < 1500)
            last.until = until;
        else
            times.push({ from: until - 1000, until });
    }
    if (members.find(({ id }) => id === observer)?.facts?.leader === null) {
        const last = times.at(-1);
        if (last && history.at(-1).at_ms - last.until < 1500)
            last.until = now_ms;
        else
            times.push({ from: now_ms - 1000, until: now_ms });
    }
    return times;
}
function axis(now, span, x) {
    const step = { 5: 1, 15: 3, 30: 5 }[span / MINUTE_MS] ?? 10;
    const ticks = [];
    for (let ms = now - (now % (step * MINUTE_MS)); ms > now - span; ms -= step * MINUTE_MS) {
        const at = `${x(ms)}%`;
        ticks.push(h("line", { x1: at, x2: at, y2: 4 }), h("text", { x: at, y: 17 }, clock(ms).slice(0, 5)));
    }
    return h("div", { class: "axis" }, h("svg", { "aria-hidden": "true" }, ticks));
}
