/** Where times and lanes are in the view over time. */

import type { App } from "../app.js";
import { type Child, h } from "../dom.js";
import type { ServerId, Time } from "../engine.js";
import type { History } from "../history.js";
import type { Point } from "../layout.js";
import { ms } from "../text.js";

/** Maps times and lanes to places. On narrow screens, time runs down. */
export interface Axes {
  from: Time;
  until: Time;
  isDown: boolean;
  along: (time: Time) => number;
  /** The inverse of `along`. */
  timeAt: (place: number) => Time;
  across: (lane: number) => number;
  pitch: number;
  /** The point at a time, this far above a lane (or right of it, if time runs down). */
  at: (time: Time, lane: number, above?: number) => Point;
}

/** The lane of a server. */
export type LaneOf = (id: ServerId) => number;

export function axesOf(app: App, count: number, isDown: boolean, width: number, height: number): Axes {
  const { time, begin, track } = app.player;
  const [start, end] = isDown ? [34, height - 20] : [84, width - 12];
  const [first, last] = isDown ? [52, width - 8] : [52, height - 8];
  const pitch = Math.min(isDown ? 90 : 118, (last - first) / count);
  const perUs = ((isDown ? 1.2 : 2) * app.scale) / 1000;
  const { stretch, shrink } = stretching(track.history.busy);
  const origin = Math.max(stretch(begin), stretch(time) - ((end - start) / perUs) * 0.78);
  const along = (at: Time) => start + (stretch(at) - origin) * perUs;
  const timeAt = (place: number) => shrink(origin + (place - start) / perUs);
  const across = (lane: number) => first + pitch * (lane + 0.5);
  const at = (when: Time, lane: number, above = 0): Point =>
    isDown ? { x: across(lane) + above, y: along(when) } : { x: along(when), y: across(lane) - above };
  return { from: timeAt(start), until: timeAt(end), isDown, along, timeAt, across, pitch, at };
}

/** An election is over in a tenth of a timeout. So time gets more room while messages are on their way. */
const STRETCH = 4;

function stretching(busy: History["busy"]): {
  stretch: (time: Time) => number;
  shrink: (at: number) => Time;
} {
  // Pairs of a time and its place. Between two of them, the relation is linear.
  const knots: [Time, number][] = [[0, 0]];
  for (const [from, until] of busy) {
    const [time, place] = knots.at(-1)!;
    const begin = place + from - time;
    knots.push([from, begin], [until, begin + (until - from) * STRETCH]);
  }
  const convert = (given: 0 | 1, wanted: 0 | 1, factor: number) => (value: number) => {
    const at = Math.max(
      0,
      knots.findLastIndex((knot) => knot[given] <= value),
    );
    return knots[at]![wanted] + (value - knots[at]![given]) * (at % 2 ? factor : 1);
  };
  return { stretch: convert(0, 1, STRETCH), shrink: convert(1, 0, 1 / STRETCH) };
}

export function path(...points: Point[]): string {
  return points.map(({ x, y }, number) => `${number ? "L" : "M"}${x.toFixed(1)} ${y.toFixed(1)}`).join("");
}

export function grid(
  { from, until, isDown, along }: Axes,
  cursor: number,
  width: number,
  height: number,
): Child {
  const span = until - from;
  const step =
    [5, 10, 25, 50, 100, 250, 500].map((each) => each * 1000).find((each) => span / each < 11) ?? 1_000_000;
  const first = Math.ceil(from / step) * step;
  const ticks = Array.from({ length: Math.floor((until - first) / step) + 1 }, (_, at) => first + at * step);
  let written = Number.NEGATIVE_INFINITY;
  return ticks.map((tick) => {
    const place = along(tick);
    const isHidden = Math.abs(place - cursor) < (isDown ? 18 : 54) || place - written < (isDown ? 14 : 36);
    if (!isHidden) written = place;
    return [
      h("path", { class: "grid", d: isDown ? `M44 ${place}H${width}` : `M${place} 34V${height}` }),
      !isHidden &&
        (isDown
          ? h("text", { class: "tick", x: 38, y: place + 4, "text-anchor": "end" }, ms(tick))
          : h("text", { class: "tick", x: place, y: 26 }, ms(tick))),
    ];
  });
}
