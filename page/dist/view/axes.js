/** Where times and lanes are in the view over time. */
import { h } from "../dom.js";
import { ms } from "../text.js";
export function axesOf(app, count, isDown, width, height) {
    const { time, begin, track } = app.player;
    const [start, end] = isDown ? [34, height - 20] : [84, width - 12];
    const [first, last] = isDown ? [52, width - 8] : [52, height - 8];
    const pitch = Math.min(isDown ? 90 : 118, (last - first) / count);
    const perUs = ((isDown ? 1.2 : 2) * app.scale) / 1000;
    const { stretch, shrink } = stretching(track.history.busy);
    const origin = Math.max(stretch(begin), stretch(time) - ((end - start) / perUs) * 0.78);
    const along = (at) => start + (stretch(at) - origin) * perUs;
    const timeAt = (place) => shrink(origin + (place - start) / perUs);
    const across = (lane) => first + pitch * (lane + 0.5);
    const at = (when, lane, above = 0) => isDown ? { x: across(lane) + above, y: along(when) } : { x: along(when), y: across(lane) - above };
    return { from: timeAt(start), until: timeAt(end), isDown, along, timeAt, across, pitch, at };
}
/** An election is over in a tenth of a timeout. So time gets more room while messages are on their way. */
const STRETCH = 4;
function stretching(busy) {
    // Pairs of a time and its place. Between two of them, the relation is linear.
    const knots = [[0, 0]];
    for (const [from, until] of busy) {
        const [time, place] = knots.at(-1);
        const begin = place + from - time;
        knots.push([from, begin], [until, begin + (until - from) * STRETCH]);
    }
    const convert = (given, wanted, factor) => (value) => {
        const at = Math.max(0, knots.findLastIndex((knot) => knot[given] <= value));
        return knots[at][wanted] + (value - knots[at][given]) * (at % 2 ? factor : 1);
    };
    return { stretch: convert(0, 1, STRETCH), shrink: convert(1, 0, 1 / STRETCH) };
}
export function path(...points) {
    return points.map(({ x, y }, number) => `${number ? "L" : "M"}${x.toFixed(1)} ${y.toFixed(1)}`).join("");
}
export function grid({ from, until, isDown, along }, cursor, width, height) {
    const span = until - from;
    const step = [5, 10, 25, 50, 100, 250, 500].map((each) => each * 1000).find((each) => span / each < 11) ?? 1_000_000;
    const first = Math.ceil(from / step) * step;
    const ticks = Array.from({ length: Math.floor((until - first) / step) + 1 }, (_, at) => first + at * step);
    let written = Number.NEGATIVE_INFINITY;
    return ticks.map((tick) => {
        const place = along(tick);
        const isHidden = Math.abs(place - cursor) < (isDown ? 18 : 54) || place - written < (isDown ? 14 : 36);
        if (!isHidden)
            written = place;
        return [
            h("path", { class: "grid", d: isDown ? `M44 ${place}H${width}` : `M${place} 34V${height}` }),
            !isHidden &&
                (isDown
                    ? h("text", { class: "tick", x: 38, y: place + 4, "text-anchor": "end" }, ms(tick))
                    : h("text", { class: "tick", x: place, y: 26 }, ms(tick))),
        ];
    });
}
