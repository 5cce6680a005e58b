/** Messages on their way across the stage. */

import type { App } from "../app.js";
import { type Child, h, type Node } from "../dom.js";
import type { ServerId } from "../engine.js";
import { type Journey, placeOf } from "../history.js";
import { type Curve, divide, type Fence, type Layout, type Point, point, way } from "../layout.js";
import { rpcOf } from "../messages.js";
import { inFull, label, sayBody } from "../say.js";
import { t } from "../text.js";
import { selects } from "./press.js";
import { hue, type Side } from "./side.js";

/** How long the mark of a lost message stays. */
const TRACE = 12_000;
/** A narrow stage with many servers has room only for these labels. */
const SIGNS: Record<string, string> = { "pre-vote?": "?", "vote?": "?", yes: "✓", no: "✗" };

/** The messages on their way, and those that were lost a moment ago. */
export function visible({ state, time, step, track: { history } }: Side): Journey[] {
  const travelling = Object.keys(state.messages).flatMap((id) => history.journeys.get(Number(id)) ?? []);
  const lost = history.losses.filter(({ end = 0, endAt }) => end <= step && endAt > time - TRACE);
  const all = [...travelling, ...lost];
  // Heartbeats are below the other messages.
  return [...all.filter(({ isRoutine }) => isRoutine), ...all.filter(({ isRoutine }) => !isRoutine)];
}

export function message(app: App, layout: Layout, side: Side, journey: Journey, fence?: Fence): Child {
  const { time, step, track } = side;
  const { id, message: content, end } = journey;
  const { body } = content;
  const isOver = end !== undefined && end <= step;
  const rpc = rpcOf(body);
  // The first scenes show only the messages that carry values.
  const hasWrite = body.type === "append" && body.entries.some(({ type }) => type === "write");
  if (rpc && !hasWrite && !app.shows("roles")) return null;
  // Until there are logs, the other messages of a leader look like heartbeats.
  const isMinor = journey.isRoutine || (rpc?.name === "AppendEntries" && !hasWrite && !app.shows("logs"));
  const spot = (server: ServerId | undefined) =>
    server === undefined ? undefined : layout.spots.get(server);
  const whole = way(spot(content.from), spot(content.to), layout.client);
  // A message on a cut link ends before the cut.
  const isCut = `${content.from}>${content.to}` in side.state.cut;
  const curve = isCut ? divide(whole, partBefore(fence, whole)).before : whole;
  const [from, , to] = curve;
  const length = Math.hypot(to.x - from.x, to.y - from.y) || 1;
  // The label stays clear of the discs.
  const inset = isMinor ? 0 : Math.min(0.4, 10 / length);
  const { before, place, after } = divide(curve, inset + placeOf(journey, time) * (1 - 2 * inset));
  const term = "term" in body ? hue(app.shows("terms") ? body.term : 1) : "is-ink";
  if (isOver) {
    const cross = h("path", { class: "lost", d: `M${place.x - 5} ${place.y - 5}l10 10m0 -10l-10 10` });
    return h(
      "g",
      { key: `m${id}`, class: `message ${term} ${isMinor ? "is-minor" : ""}` },
      line("trail", before),
      cross,
    );
  }
  const isSelected = app.selected?.type === "message" && app.selected.message === id;
  const isAsked = app.question?.thing.type === "message" && app.question.thing.message === id;
  const [text, isCrowded] = [label(content, track), layout.isNarrow && layout.spots.size > 3];
  const isHeld = content.arrivesAt === undefined;
  const values = { message: sayBody(content.body), from: inFull(content.from), to: inFull(content.to) };
  return h(
    "g",
    {
      key: `m${id}`,
      class: `message ${term} ${isMinor ? "is-minor" : ""} ${isSelected ? "is-selected" : ""} ${isAsked ? "is-asked" : ""} ${isHeld ? "is-held" : ""}`,
    },
    h("circle", {
      class: "grip",
      cx: place.x,
      cy: place.y,
      r: isMinor ? 9 : 18,
      "data-message": id,
      "aria-label": t("messageLabel", values),
      ...selects(app, { type: "message", message: id }),
      // Heartbeats are too many for the focus. The key M selects them.
      ...(isMinor && app.shows("messages") && !app.isEmbedded && { tabindex: -1 }),
    }),
    h(
      "g",
      { class: "drawing", "aria-hidden": "true" },
      line("trail", before),
      line("ahead", after),
      tip(after),
      isMinor && rpc?.isReply
        ? h("circle", { class: "dot", cx: place.x, cy: place.y, r: 2.5 })
        : pill(
            place,
            isMinor ? "" : isCrowded ? (SIGNS[text] ?? "") : text,
            !isMinor && !rpc?.isReply && !layout.isNarrow && app.shows("messages") ? rpc?.name : undefined,
            body.type === "append" || body.type === "installSnapshot",
          ),
    ),
  );
}

/** The part of a way that lies before the fence, or else before the bar in its middle. */
function partBefore(fence: Fence | undefined, [start, , end]: Curve): number {
  if (!fence) return 0.45;
  const { from, to } = fence;
  const offset = ({ x, y }: Point) => (to.x - from.x) * (y - from.y) - (to.y - from.y) * (x - from.x);
  const crossing = offset(start) / (offset(start) - offset(end) || 1);
  return Math.min(1, Math.max(0.05, crossing * 0.85));
}

function line(kind: string, [from, toward, to]: Curve): Node {
  return h("path", { class: kind, d: `M${point(from)}Q${point(toward)} ${point(to)}` });
}

function tip([start, from, to]: Curve): Child {
  if (Math.hypot(to.x - start.x, to.y - start.y) < 14) return null;
  const length = Math.hypot(to.x - from.x, to.y - from.y) || 1;
  const [x, y] = [(to.x - from.x) / length, (to.y - from.y) / length];
  const back = { x: to.x - x * 8, y: to.y - y * 8 };
  return h("path", {
    class: "tip",
    d: `M${point(to)}L${point({ x: back.x - y * 4, y: back.y + x * 4 })}L${point({ x: back.x + y * 4, y: back.y - x * 4 })}Z`,
  });
}

/** Entries are square, as in the log. Votes and answers are round. */
function pill({ x, y }: Point, text: string, name: string | undefined, isSquare: boolean): Node {
  const height = name ? 31 : text ? 23 : 11;
  const width = text ? Math.max(24, text.length * 7.8 + 12, (name?.length ?? 0) * 5.6 + 10) : 11;
  const corner = isSquare ? 3 : Math.min(height / 2, 11);
  return h(
    "g",
    { class: "pill" },
    h("rect", { x: x - width / 2, y: y - height / 2, width, height, rx: corner }),
    name && h("text", { class: "rpc", x, y: y - 4 }, name),
    text && h("text", { x, y: y + (name ? 10 : 4.5) }, text),
  );
}
