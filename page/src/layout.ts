/** Where things are on the stage: servers in a ring, messages beside the links, and cuts across them. */

import type { Link, ServerId, State } from "./engine.js";

export interface Point {
  x: number;
  y: number;
}

export interface Spot extends Point {
  /** Of the disc. */
  radius: number;
  /** Where its labels are. */
  side: "left" | "right" | "above" | "below";
}

export interface Layout {
  spots: Map<ServerId, Spot>;
  client: Point;
  center: Point;
  /** The stage is narrow or low. */
  isNarrow: boolean;
  /** Only what matters most has a label. */
  isTight: boolean;
}

/** The distance between a disc and the ends of messages. */
const GAP = 15;
/** The distance between the messages in both directions. */
const LANE = 7;

export function layOut(ids: ServerId[], width: number, height: number, isPlain: boolean): Layout {
  const count = ids.length;
  const isNarrow = width < 460 || (height < 380 && !isPlain);
  const usual = isPlain ? 66 : count <= 3 ? 46 : count <= 5 ? 40 : count <= 7 ? 34 : 30;
  const radius = Math.min(
    usual,
    width / (isPlain ? 8 : count <= 5 ? 13 : 18),
    Math.max(height / (isPlain ? 7 : count > 6 ? 15 : 9), count > 6 ? 16 : 22),
  );
  const labels = isPlain
    ? { x: 12, y: 8 }
    : isNarrow
      ? { x: count > 3 ? 48 : 62, y: 0 }
      : { x: 104, y: count > 6 ? 52 : 6 };
  const top = radius + 12 + labels.y;
  const bottom = height - radius - (isNarrow && !isPlain ? 30 : count > 6 ? 86 : 68);
  const center = { x: width / 2, y: (top + bottom) / 2 };
  const down = Math.max(40, (bottom - top) / 2);
  const across = Math.min(width / 2 - radius - 12 - labels.x, down * (isNarrow ? 3 : 1.4));
  // On a flat stage, equal angles leave more room below the labels of the first server.
  const places = isNarrow
    ? ring(count, 1, 1).map(({ x, y }) => ({ x: x * across, y: y * down }))
    : ring(count, across, down);
  const lowest = Math.max(...places.map(({ y }) => y));
  const spots = new Map<ServerId, Spot>();
  ids.forEach((id, at) => {
    const place = places[at]!;
    // The ring fills the height, although an odd number of servers has none at its lowest point.
    const part = count === 1 ? 0.5 : (place.y + down) / (lowest + down || 1);
    const [cos, sin] = [place.x / across, place.y / down];
    const side = isNarrow ? (cos < -0.1 ? "left" : "right") : sideOf(cos, sin, count);
    spots.set(id, { x: center.x + place.x, y: top + part * 2 * down, radius, side });
  });
  return {
    spots,
    client: { x: width / 2, y: height - (isNarrow ? 17 : 24) },
    center,
    isNarrow,
    isTight: count > 6 && (isNarrow || height < 440),
  };
}

/** Points on an ellipse with equal distances along it, clockwise, around its center. */
function ring(count: number, across: number, down: number): Point[] {
  if (count === 1) return [{ x: 0, y: 0 }];
  const steps = 720;
  const points = Array.from({ length: steps + 1 }, (_, at): Point => {
    const angle = (2 * Math.PI * at) / steps - Math.PI / 2;
    return { x: Math.cos(angle) * across, y: Math.sin(angle) * down };
  });
  const lengths = [0];
  for (let at = 1; at <= steps; at++) {
    const [last, next] = [points[at - 1]!, points[at]!];
    lengths.push(lengths[at - 1]! + Math.hypot(next.x - last.x, next.y - last.y));
  }
  // An even number of servers leaves the space above the client free, too.
  const first = count % 2 ? 0 : 0.5;
  const each = lengths[steps]! / count;
  return Array.from(
    { length: count },
    (_, at) => points[lengths.findIndex((it) => it >= (at + first) * each)]!,
  );
}

function sideOf(cos: number, sin: number, count: number): Spot["side"] {
  if (Math.abs(cos) > 0.4) return cos > 0 ? "right" : "left";
  if (sin > 0.5) return "below";
  return count > 6 ? "above" : "right";
}

/** From the first point to the last one, bent towards the second. */
export type Curve = [Point, Point, Point];

/** The way of messages: on the right-hand side of the link, or around the other servers to the client. */
export function way(from: Spot | undefined, to: Spot | undefined, client: Point): Curve {
  const [start, end] = [from ?? client, to ?? client];
  const server = from && to ? undefined : (from ?? to);
  const bend = server ? { x: client.x, y: server.y } : between(start, end, 0.5);
  const leave = toward(start, same(start, bend) ? end : bend, from ? from.radius + GAP : 20);
  const arrive = toward(end, same(end, bend) ? start : bend, to ? to.radius + GAP : 20);
  const length = Math.hypot(end.x - start.x, end.y - start.y) || 1;
  const [x, y] = [((start.y - end.y) / length) * LANE, ((end.x - start.x) / length) * LANE];
  const aside = (point: Point) => ({ x: point.x + x, y: point.y + y });
  return [
    aside(leave),
    same(start, bend) || same(end, bend) ? aside(between(leave, arrive, 0.5)) : aside(bend),
    aside(arrive),
  ];
}

function same(one: Point, other: Point): boolean {
  return Math.hypot(one.x - other.x, one.y - other.y) < 70;
}

function toward(from: Point, to: Point, distance: number): Point {
  return between(from, to, distance / (Math.hypot(to.x - from.x, to.y - from.y) || 1));
}

/** The parts of a curve before and after a place on it. */
export function divide([from, bend, to]: Curve, part: number): { before: Curve; place: Point; after: Curve } {
  const [first, second] = [between(from, bend, part), between(bend, to, part)];
  const place = between(first, second, part);
  return { before: [from, first, place], place, after: [place, second, to] };
}

/** As in the data of a path. */
export function point({ x, y }: Point): string {
  return `${x.toFixed(1)} ${y.toFixed(1)}`;
}

export function between(from: Point, to: Point, part: number): Point {
  return { x: from.x + (to.x - from.x) * part, y: from.y + (to.y - from.y) * part };
}

/** The links that a line crosses, in both directions. */
export function crossed({ spots }: Layout, from: Point, to: Point): Link[] {
  const ids = [...spots.keys()];
  const links = ids.flatMap((one) => ids.filter((other) => other !== one).map((other): Link => [one, other]));
  return links.filter(([one, other]) => meet(spots.get(one)!, spots.get(other)!, from, to));
}

function meet(a: Point, b: Point, c: Point, d: Point): boolean {
  const turns = (p: Point, q: Point, r: Point) =>
    Math.sign((q.x - p.x) * (r.y - p.y) - (q.y - p.y) * (r.x - p.x));
  return turns(a, b, c) !== turns(a, b, d) && turns(c, d, a) !== turns(c, d, b);
}

export interface Fence {
  from: Point;
  to: Point;
  /** The servers on both sides, each group with the end of its side. */
  groups: [ServerId[], ServerId[]];
}

/** A line between two groups of servers, if the network is split into two that a line can separate. */
export function fenceOf(layout: Layout, state: State): Fence | undefined {
  const ids = [...layout.spots.keys()];
  const first = reachable(ids, ids[0]!, state);
  const inFirst = ids.map((id) => first.has(id));
  const borders = ids.flatMap((_, at) => (inFirst[at] !== inFirst[(at + 1) % ids.length] ? [at] : []));
  const rest = ids.filter((id) => !first.has(id));
  if (borders.length !== 2 || reachable(ids, rest[0]!, state).size !== rest.length) return undefined;
  if (
    ids.some((one) =>
      ids.some((other) => first.has(one) === first.has(other) && state.cut[`${one}>${other}`]),
    )
  )
    return undefined;
  const [from, to] = borders.map((at) => {
    const middle = between(layout.spots.get(ids[at]!)!, layout.spots.get(ids[(at + 1) % ids.length]!)!, 0.5);
    const out = between(layout.center, middle, 1);
    const length = Math.hypot(out.x - layout.center.x, out.y - layout.center.y) || 1;
    return between(layout.center, middle, 1 + 26 / length);
  }) as [Point, Point];
  return { from, to, groups: [[...first], rest] };
}

/** The servers that this one can reach, in one direction at least. */
function reachable(ids: ServerId[], start: ServerId, state: State): Set<ServerId> {
  const found = new Set([start]);
  for (const id of found) {
    for (const other of ids) {
      if (!state.cut[`${id}>${other}`] || !state.cut[`${other}>${id}`]) found.add(other);
    }
  }
  return found;
}
