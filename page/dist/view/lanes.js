/** The run over time: one lane for each server, and messages as lines between them. */
import { messagesBehind } from "../causes.js";
import { serversOf } from "../cluster.js";
import { h } from "../dom.js";
import { inFull } from "../say.js";
import { capitalize, ms, t } from "../text.js";
import { actionMenu } from "./actions.js";
import { axesOf, grid, path } from "./axes.js";
import { ahead } from "./lane-future.js";
import { band, marks } from "./lane-marks.js";
import { way } from "./lane-messages.js";
import { now } from "./now.js";
import { press } from "./press.js";
import { lastStop } from "./side.js";
import { measured } from "./size.js";
const NOW_WIDTH = 300;
export function lanes(app, sides) {
    const { size, created } = measured("lanes", app, { width: 1080, height: 560 });
    const ids = serversOf(sides.at(-1).state);
    const isDown = size.width < 620;
    const hasNow = !isDown && size.width > 860;
    const width = size.width - (hasNow ? NOW_WIDTH : 0);
    const axes = axesOf(app, ids.length * sides.length + (sides.length - 1) * 0.7, isDown, width, size.height);
    const laneOf = (row) => (id) => ids.indexOf(id) + row * (ids.length + 0.7);
    const own = sides.length - 1;
    const cursor = axes.along(app.player.time);
    return h("div", { key: "lanes", class: `lanes ${isDown ? "is-down" : ""}`, created }, h("svg", {
        viewBox: `0 0 ${size.width} ${size.height}`,
        role: "group",
        "aria-label": t("view.lanes"),
        "data-control": "lanes",
        ...scrub(app, axes),
    }, h("defs", {}, hatching()), grid(axes, cursor, width, size.height), sides.map((side, row) => group(app, side, axes, laneOf(row), ids)), veil(axes, cursor, width, size.height), sides.map((side, row) => marks(app, side, axes, laneOf(row), ids)), 
    // Covers what began before the first moment that is shown.
    h("rect", { class: "margin", width: isDown ? width : 82, height: isDown ? 32 : size.height }), sides.map((side, row) => ahead(app, side, axes, laneOf(row), ids)), head(axes, cursor, width, size.height, app.player.time), sides.map((side, row) => names(app, side, axes, laneOf(row), ids, sides.length > 1)), hasNow &&
        sides.map((side, row) => now(side, (id) => axes.across(laneOf(row)(id)), axes.pitch, width + 22))), zoom(app), app.selected && actionMenu(app, sides[own], app.selected, layoutOf(axes, ids, laneOf(own), size), size));
}
const scales = [0.25, 0.5, 1, 2, 4];
function zoom(app) {
    const at = scales.indexOf(app.scale);
    const button = (to, text, name) => h("button", {
        key: name,
        "data-control": name,
        "aria-label": t(name),
        title: t(name),
        disabled: scales[to] === undefined,
        onclick: () => app.set({ scale: scales[to] }),
    }, text);
    return h("div", { class: "zoom" }, button(at - 1, "−", "zoomOut"), button(at + 1, "+", "zoomIn"));
}
function hatching() {
    return h("pattern", { id: "hatch", width: 5, height: 5, patternUnits: "userSpaceOnUse", patternTransform: "rotate(45)" }, h("path", { d: "M0 0V5" }));
}
function group(app, side, axes, laneOf, ids) {
    const { history, run } = side.track;
    const limit = Math.min(axes.until, Math.max(app.player.seen, side.time));
    const inside = ({ from, until }) => until > axes.from && from < limit;
    const longest = run.setup.electionTimeout?.[1] ?? 300_000;
    const taken = new Map();
    const behind = messagesBehind(side.track, lastStop(side.track, side.step));
    const journeys = [...history.journeys.values()].filter(({ message, endAt, fate }) => inside({ from: message.sentAt, until: fate === "travelling" ? limit : endAt }));
    return h("g", { key: side.name }, ids.map((id) => {
        const lane = laneOf(id);
        return h("g", { key: `lane ${id}` }, (history.timeouts.get(id) ?? []).filter(inside).map(({ from, until, due }) => {
            const height = (time) => (Math.max(0, due - time) / longest) * Math.min(26, axes.pitch * 0.3);
            const [start, end] = [Math.max(from, axes.from), Math.min(until, limit)];
            return h("path", {
                key: `timeout ${from}`,
                class: "wedge",
                d: `${path(axes.at(start, lane), axes.at(start, lane, height(start)), axes.at(end, lane, height(end)), axes.at(end, lane))}Z`,
            });
        }));
    }), journeys.map((journey) => way(app, side, axes, laneOf, journey, limit, behind, taken)), ids.map((id) => {
        const spans = (history.spans.get(id) ?? []).filter(inside);
        return h("g", { key: `spans ${id}` }, spans.map((span, at) => band(axes, span, laneOf(id), limit, spans[at + 1]?.from ?? limit)));
    }));
}
/** What was seen after the moment that is shown stays visible, but pale. */
function veil({ isDown }, cursor, width, height) {
    return isDown
        ? h("rect", {
            class: "veil",
            x: 44,
            y: cursor,
            width: Math.max(0, width - 44),
            height: Math.max(0, height - cursor),
        })
        : h("rect", { class: "veil", x: cursor, y: 34, width: Math.max(0, width - cursor), height: height - 34 });
}
function head({ isDown }, cursor, width, height, time) {
    const text = t("milliseconds", { time: ms(time) });
    if (isDown) {
        return h("g", { class: "cursor" }, h("path", { d: `M44 ${cursor}H${width}` }), h("rect", { x: 0, y: cursor - 10, width: 46, height: 20, rx: 10 }), h("text", { x: 23, y: cursor + 4 }, ms(time)));
    }
    return h("g", { class: "cursor" }, h("path", { d: `M${cursor} 28V${height}` }), h("rect", { x: cursor - 34, y: 11, width: 68, height: 20, rx: 10 }), h("text", { x: cursor, y: 25 }, text));
}
function names(app, side, axes, laneOf, ids, isCompared) {
    const first = axes.across(laneOf(ids[0]));
    const title = t(side.name === "other" ? app.otherTitle : "yourChange");
    return h("g", { key: `names ${side.name}` }, isCompared && !axes.isDown && h("text", { class: "outcome", x: 8, y: first - axes.pitch * 0.55 }, title), ids.map((id) => {
        const place = axes.across(laneOf(id));
        const [x, y] = axes.isDown ? [place, 20] : [40, place];
        const isSelected = app.selected?.type === "server" && app.selected.server === id && side.name === "own";
        const select = () => {
            if (side.name === "other")
                return;
            app.player.pause();
            app.set({ selected: { type: "server", server: id } });
        };
        return h("g", {
            key: id,
            class: `lane-name ${isSelected ? "is-selected" : ""}`,
            role: "button",
            tabindex: 0,
            "data-control": "lane",
            "data-server": id,
            ...press(select),
        }, h("rect", {
            x: x - (axes.isDown ? 18 : 32),
            y: y - 13,
            width: axes.isDown ? 36 : 64,
            height: 26,
            rx: 6,
        }), h("text", { x, y: y + 5 }, axes.isDown ? `S${id}` : capitalize(inFull(id))));
    }));
}
function layoutOf(axes, ids, laneOf, size) {
    const spots = new Map(ids.map((id) => {
        const place = axes.across(laneOf(id));
        return [
            id,
            { ...(axes.isDown ? { x: place, y: 20 } : { x: 40, y: place }), radius: 14, side: "right" },
        ];
    }));
    const center = { x: size.width / 2, y: size.height / 2 };
    return { spots, client: center, center, isNarrow: axes.isDown, isTight: false };
}
/** Pressing or dragging shows the moment at that place. */
function scrub(app, axes) {
    const isFree = (event) => event.target.closest("[role=button], .touch") === null;
    const seek = (event) => {
        const box = event.currentTarget.getBoundingClientRect();
        const place = axes.isDown ? event.clientY - box.top : event.clientX - box.left;
        app.player.pause();
        app.player.seek(axes.timeAt(place));
    };
    return {
        onclick: (event) => isFree(event) && seek(event),
    };
}
/** What the marks on the lanes mean. */
export function laneKey() {
    const item = (text, shape) => h("li", { key: text }, h("svg", { viewBox: "0 0 26 14", class: "t0", "aria-hidden": "true" }, shape), text);
    const bar = (kind) => h("rect", { class: `band is-${kind}`, x: 1, y: 2, width: 24, height: 10, rx: 2 });
    return h("ul", { class: "lane-key" }, item(t("leader"), bar("leader")), item(t("candidate"), bar("candidate")), item(t("follower"), h("path", { class: "lane", d: "M1 7H25" })), item(t("electionTimeout"), h("path", { class: "wedge", d: "M1 13V1L25 13Z" })), item(t("caused"), h("path", { class: "lane", d: "M2 12L24 2" })), item(t("refused"), h("path", { class: "lane is-no", d: "M2 12L24 2" })), item(t("lost"), h("path", { class: "lost", d: "M8 2L18 12M18 2L8 12" })));
}
