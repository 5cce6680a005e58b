/** What happens on a lane: roles, entries, votes and copies. */
import { h } from "../dom.js";
import { committedIn } from "../history.js";
import { sayEntry } from "../say.js";
import { capitalize, t } from "../text.js";
import { path } from "./axes.js";
import { hue } from "./side.js";
/** Half of the thickness of a candidate's or a leader's lane. */
const BAND = 6;
export function band(axes, { from, until, step, status, role, term }, lane, limit, next) {
    const [start, end] = [axes.at(Math.max(from, axes.from), lane), axes.at(Math.min(until, limit), lane)];
    const kind = status === "running" ? role : status;
    const isWide = kind === "leader" || kind === "candidate" || kind === "preCandidate";
    const shape = isWide
        ? h("rect", {
            class: `band is-${kind}`,
            x: Math.min(start.x, end.x) - (axes.isDown ? BAND : 0),
            y: Math.min(start.y, end.y) - (axes.isDown ? 0 : BAND),
            width: Math.max(1, axes.isDown ? 2 * BAND : end.x - start.x),
            height: Math.max(1, axes.isDown ? end.y - start.y : 2 * BAND),
            rx: 2,
        })
        : h("path", { class: `lane is-${kind}`, d: path(start, end) });
    const room = Math.abs(axes.along(Math.min(next, limit)) - axes.along(Math.max(from, axes.from)));
    const hasRole = (isWide || status !== "running") && !axes.isDown;
    const texts = [hasRole ? t("roleInTerm", { role: capitalize(t(kind)), term }) : "", t("term", { term })];
    const fits = (text) => axes.isDown ? room > 16 && axes.pitch > 60 && !isWide : room > text.length * 8;
    const text = texts.find((text) => text && fits(text));
    const place = axes.at(Math.max(from, axes.from), lane, isWide ? 12 : axes.isDown ? 2 : 7);
    return h("g", { key: step, class: hue(term) }, shape, text &&
        h("text", {
            class: isWide ? "role" : "term",
            x: place.x + (axes.isDown ? 4 : 2),
            y: place.y + (axes.isDown ? 12 : 0),
        }, text));
}
/** Entries, votes and copies. They are above the veil, so that those at this moment are whole. */
export function marks(app, side, axes, laneOf, ids) {
    const { history } = side.track;
    const limit = Math.min(axes.until, Math.max(app.player.seen, side.time));
    const inside = ({ from, until }) => until > axes.from && from < limit;
    const counts = history.counts.filter(({ at }) => at > axes.from && at <= limit);
    // Circles that would touch are drawn as one, with the higher number.
    const shown = counts.filter(({ at, server }, number) => {
        const next = counts.slice(number + 1).find((count) => count.server === server);
        return !next || axes.along(next.at) - axes.along(at) > 15 || next.at > side.time !== at > side.time;
    });
    return h("g", { key: `marks ${side.name}` }, ids.map((id) => entries(axes, (history.records.get(id) ?? []).filter(inside), laneOf(id), limit, side)), shown.map(({ at, step, server, count, isEnough }) => {
        const { x, y } = axes.at(at, laneOf(server));
        const { term } = history.spans.get(server).findLast((span) => span.from <= at);
        const kinds = [hue(term), isEnough && "is-decided", at > side.time && "is-later"];
        return h("g", {
            key: `count ${step} ${isEnough}`,
            class: `count ${kinds.filter(Boolean).join(" ")}`,
        }, h("circle", { cx: x, cy: y, r: 8 }), h("text", { x, y: y + 4 }, count));
    }));
}
/** Entries whose cells would touch are one cell. A line goes on until they are committed. */
function entries(axes, records, lane, limit, side) {
    const { time } = side;
    if (axes.pitch < 52)
        return null;
    const groups = [];
    for (const record of records) {
        if (record.from <= axes.from)
            continue;
        const group = groups.at(-1);
        const last = group?.at(-1);
        const isNext = last?.index === record.index - 1 && last.entry.term === record.entry.term;
        const touches = group && axes.along(record.from) - axes.along(group[0].from) < widthOf(group) + 2;
        if (group && isNext && touches && last.from > time === record.from > time)
            group.push(record);
        else
            groups.push([record]);
    }
    // A cell that would cover the last one stands after it.
    let free = Number.NEGATIVE_INFINITY;
    return groups.map((group) => {
        const place = Math.max(free, axes.along(group[0].from));
        free = place + (axes.isDown ? 16 : widthOf(group)) + 2;
        return cell(axes, group, axes.timeAt(place), lane, limit, side);
    });
}
function textOf(group) {
    const [first, last] = [group[0], group.at(-1)];
    return group.length > 1 ? `${first.index}–${last.index}` : sayEntry(first.entry);
}
function widthOf(group) {
    return Math.max(20, textOf(group).length * 6.6 + 8);
}
function cell(axes, group, from, lane, limit, { track, time }) {
    const [first, last] = [group[0], group.at(-1)];
    const width = widthOf(group);
    const below = axes.isDown ? -11 : -18;
    const start = axes.at(from, lane, below);
    const step = committedIn(track, { index: last.index, term: last.entry.term });
    const at = track.moments.steps[Math.max(0, step)]?.at;
    const committed = at !== undefined && at <= limit ? at : undefined;
    const end = axes.at(Math.min(committed ?? last.until, limit), lane, below);
    const isLong = !axes.isDown && end.x - start.x > width;
    const isDecided = committed !== undefined && committed <= time;
    const kinds = [hue(last.entry.term), isDecided && "is-decided", first.from > time && "is-later"];
    return h("g", { key: `entry ${first.step} ${first.index}`, class: `entry ${kinds.filter(Boolean).join(" ")}` }, isLong &&
        h("path", {
            class: "rail",
            d: `M${start.x + width} ${start.y}H${end.x}${committed === undefined ? "" : "m0 -4v8"}`,
        }), h("rect", { x: axes.isDown ? start.x - width : start.x, y: start.y - 8, width, height: 16, rx: 2.5 }), h("text", { x: start.x + (axes.isDown ? -width / 2 : width / 2), y: start.y + 4 }, textOf(group)));
}
