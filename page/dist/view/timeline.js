/** The run as a whole: who led when, and the marks to go to. */
import { h } from "../dom.js";
import { inFull, say } from "../say.js";
import { ms, plain, t } from "../text.js";
import { hue, sidesOf } from "./side.js";
import { measured } from "./size.js";
const ROW = 21;
const MARGIN = 24;
export function timeline(app) {
    const { size, created } = measured("timeline", app, { width: 1000, height: 96 });
    const { player } = app;
    const sides = sidesOf(app).reverse();
    const [begin, end] = endsOf(app);
    const width = size.width - 2 * MARGIN;
    const x = (time) => MARGIN + (Math.max(0, time - begin) / (end - begin)) * width;
    const top = 14;
    const isLow = size.height < 70;
    const marksAt = isLow ? 10 : top + sides.length * ROW + 9;
    const axis = marksAt + 11;
    const hasReigns = !isLow && app.shows("terms");
    const now = x(player.time);
    // The time is written within the drawing.
    const label = Math.max(38, Math.min(size.width - 38, now));
    const time = t("milliseconds", { time: ms(player.time) });
    const seek = (event) => {
        const box = event.currentTarget.getBoundingClientRect();
        app.player.seek(begin + ((end - begin) * (event.clientX - box.left - MARGIN)) / width);
    };
    return h("div", { class: "timeline", created }, h("svg", {
        viewBox: `0 0 ${size.width} ${size.height}`,
        role: "slider",
        "data-control": "timeline",
        "data-step": player.step,
        tabindex: 0,
        "aria-label": t("time"),
        "aria-valuemin": Math.round(begin / 1000),
        "aria-valuemax": Math.round(end / 1000),
        "aria-valuenow": Math.round(player.time / 1000),
        "aria-valuetext": `${time}: ${plain(say(player.track, sides[0].topic, inFull))}`,
        onpointerdown: (event) => {
            event.currentTarget.setPointerCapture(event.pointerId);
            player.pause();
            seek(event);
        },
        onpointermove: (event) => event.buttons > 0 && seek(event),
    }, h("path", { class: "axis", d: `M${x(begin)} ${axis}H${x(end)}` }), ticks(begin, end, size.width).map((tick) => [
        h("path", { class: "tick", d: `M${x(tick)} ${axis}v5` }),
        Math.abs(x(tick) - now) > 56 && h("text", { class: "time", x: x(tick), y: axis + 18 }, ms(tick)),
    ]), hasReigns && sides.map((side, row) => reigns(side, x, top + row * ROW, player)), hasReigns &&
        sides.length > 1 &&
        h("path", { class: "fork", d: `M${x(player.forkedAt)} ${top + ROW * 1.5 - 2}V${top + ROW / 2}h6` }), app.shows("history") && marks(player.track.history.marks, x, marksAt, player.seen), h("path", { class: "head", d: `M${now} 6V${axis + 8}` }), h("circle", { class: "head", cx: now, cy: 6, r: 5.5 }), h("rect", { class: "head", x: label - 36, y: axis + 5, width: 72, height: 19, rx: 9.5 }), h("text", { class: "now", x: label, y: axis + 18.5 }, time)));
}
/** The ends of the axis. The second one is beyond what was seen, and a round number. */
function endsOf({ player, lesson }) {
    const { recording } = player.track;
    if (recording)
        return [recording.from, Math.max(recording.until, recording.from + 1)];
    const story = lesson?.track.moments.steps[lesson.milestones.at(-1)]?.at ?? 0;
    const last = Math.max(player.seen, player.time, story, 450_000) * 1.08;
    const unit = 10 ** Math.floor(Math.log10(last));
    return [0, unit * [1, 1.2, 1.5, 2, 2.5, 3, 4, 5, 6, 8, 10].find((factor) => factor * unit >= last)];
}
function ticks(begin, end, width) {
    const least = ((end - begin) * 74) / width;
    const unit = 10 ** Math.floor(Math.log10(least));
    const step = unit * [1, 2, 5, 10].find((factor) => factor * unit >= least);
    const first = Math.ceil(begin / step);
    return Array.from({ length: Math.floor(end / step) - first + 1 }, (_, at) => (first + at) * step);
}
function reigns(side, x, y, { seen }) {
    const shown = side.track.history.reigns.filter(({ from }) => from <= seen);
    // Other candidates of a term remain candidates for a moment after its election.
    return [
        ...shown.map((reign) => candidacy(reign, x, y, seen)),
        ...shown.map((reign) => leadership(reign, x, y, seen)),
    ];
}
function candidacy({ from, until, electedAt, term }, x, y, seen) {
    const end = Math.min(electedAt ?? until, seen);
    if (end - from < 1)
        return null;
    return h("rect", {
        class: `reign ${hue(term)}`,
        x: x(from) + 0.75,
        y: y + 0.75,
        width: Math.max(2, x(end) - x(from) - 1.5),
        height: ROW - 4.5,
        rx: 2,
    });
}
function leadership({ electedAt, until, term, server }, x, y, seen) {
    if (electedAt === undefined || electedAt > seen)
        return null;
    const width = Math.max(2, x(Math.min(until, seen)) - x(electedAt));
    const long = t("reign", { term, server });
    const text = width > long.length * 7.4 + 8 ? long : width > 26 ? `S${server}` : "";
    return h("g", { class: hue(term) }, h("rect", { class: "reign is-decided", x: x(electedAt), y, width, height: ROW - 3, rx: 2 }), text && h("text", { class: "leader", x: x(electedAt) + 6, y: y + 13 }, text));
}
const shapes = {
    election: "M0 -5L5 4.5H-5Z",
    commit: "M-4 -4H4V4H-4Z",
    fault: "M-4 -4L4 4M4 -4L-4 4",
    repair: "M0 -5V5M-5 0H5",
    broken: "M-6 -6H6V6H-6ZM-3 -3L3 3M3 -3L-3 3",
};
function marks(all, x, y, seen) {
    const ends = {};
    return all.flatMap(({ at, kind, step }) => {
        const place = x(at);
        // Marks of a kind that would touch are drawn as one.
        if (at > seen || place < (ends[kind] ?? Number.NEGATIVE_INFINITY) + 8)
            return [];
        ends[kind] = place;
        return h("path", {
            key: step,
            class: `mark is-${kind}`,
            d: shapes[kind],
            transform: `translate(${place.toFixed(1)} ${y})`,
        });
    });
}
/** What the marks mean. */
export function markKey() {
    const kinds = ["election", "commit", "fault", "repair"];
    const item = (kind) => h("li", {}, h("svg", { viewBox: "-7 -7 14 14", "aria-hidden": "true" }, h("path", { class: `mark is-${kind}`, d: shapes[kind] })), t(`mark.${kind}`));
    return h("ul", { class: "marks" }, kinds.map(item));
}
