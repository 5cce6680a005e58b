/** The cluster as a stage: servers, the client, and the messages between them. */

import type { App } from "../app.js";
import { leaderOf, majority, serversOf } from "../cluster.js";
import { type Child, h, type Node } from "../dom.js";
import {
  between,
  crossed,
  type Fence,
  fenceOf,
  type Layout,
  layOut,
  type Point,
  point,
  type Spot,
} from "../layout.js";
import { t } from "../text.js";
import { actionMenu } from "./actions.js";
import type { Side } from "./side.js";
import { measured } from "./size.js";
import { message, visible } from "./stage-messages.js";
import { server } from "./stage-servers.js";

export function stage(app: App, side: Side): Node {
  const isPlain = !app.shows("roles");
  const { size, created } = measured("stage", app, { width: 640, height: 520 });
  const layout = layOut(serversOf(side.state), size.width, size.height, isPlain);
  const isOwn = !app.isEmbedded;
  const divider = Object.keys(side.state.cut).length > 0 ? fenceOf(layout, side.state) : undefined;
  return h(
    "div",
    {
      key: "stage",
      class: `stage ${isPlain ? "is-plain" : ""} ${layout.spots.size > 5 ? "is-crowded" : ""}`,
      created,
    },
    h(
      "svg",
      {
        viewBox: `0 0 ${size.width} ${size.height}`,
        role: "group",
        "aria-label": t("stage"),
        "data-control": isOwn ? "stage" : undefined,
        onpointerdown: isOwn ? (event: PointerEvent) => beginCut(app, layout, event) : undefined,
      },
      !side.track.run.setup.independent && links(layout, side, divider),
      divider && fence(layout, side, divider),
      !side.track.recording && h("g", { class: "client" }, clientBox(layout.client)),
      [...layout.spots].map(([id, spot]) => server(app, layout, side, id, spot)),
      visible(side).map((journey) => message(app, layout, side, journey, divider)),
      h("path", { class: "knife", key: "knife" }),
    ),
    isOwn && app.selected && actionMenu(app, side, app.selected, layout, size),
  );
}

function clientBox({ x, y }: Point): Child[] {
  return [
    h("rect", { x: x - 30, y: y - 14, width: 60, height: 28, rx: 8 }),
    h("text", { x, y: y + 5 }, t("clientBox")),
  ];
}

function links({ spots }: Layout, { state }: Side, divider: Fence | undefined): Child[] {
  const ids = [...spots.keys()];
  const lines = ids.flatMap((one) =>
    ids
      .filter((other) => other > one)
      .map((other) => {
        const [from, to] = [spots.get(one)!, spots.get(other)!];
        const inset = (from.radius + 9) / (Math.hypot(to.x - from.x, to.y - from.y) || 1);
        return `M${point(between(from, to, inset))}L${point(between(to, from, inset))}`;
      }),
  );
  // A cut is a bar across the lane of its direction, so that cuts in both directions make a whole one.
  const bars = Object.keys(state.cut).map((key) => {
    const [from, to] = key.split(">").map((id) => spots.get(Number(id))) as [Spot, Spot];
    const middle = between(from, to, 0.5);
    const length = Math.hypot(to.x - from.x, to.y - from.y) || 1;
    const across = { x: (-(to.y - from.y) / length) * 13, y: ((to.x - from.x) / length) * 13 };
    return h("path", { class: "cut", key, d: `M${point(middle)}l${across.x} ${across.y}` });
  });
  const isDense = ids.length > 6;
  return [
    h("path", { class: `links ${isDense ? "is-dense" : ""}`, d: lines.join("") }),
    h("g", { key: "cuts" }, !divider && bars),
  ];
}

/** One line stands for all cuts between two groups of servers. */
function fence({ center, spots, isNarrow }: Layout, { state }: Side, { from, to, groups }: Fence): Child {
  const { voters } = state.servers[leaderOf(state) ?? groups[0][0]!]!.membership;
  const length = Math.hypot(to.x - from.x, to.y - from.y) || 1;
  const across = { x: (from.y - to.y) / length, y: (to.x - from.x) / length };
  const middle = between(from, to, 0.5);
  return h(
    "g",
    { key: "fence" },
    h("path", { class: "fence", d: `M${point(from)}L${point(to)}` }),
    groups.map((group, number) => {
      const count = voters.filter((id) => group.includes(id)).length;
      // The first group is on the side that the line turns its back to.
      const way = number === 0 ? 1 : -1;
      const place = { x: middle.x + across.x * way * 62, y: middle.y + across.y * way * 62 };
      const isFar = Math.hypot(place.x - center.x, place.y - center.y) > 110;
      const covers = ({ x, y, radius }: Spot) => Math.hypot(place.x - x, place.y + 8 - y) < radius + 34;
      if (isNarrow || group.length < 2 || isFar || [...spots.values()].some(covers)) return null;
      const size = count >= majority(voters) ? t("majority") : t("minority");
      return h(
        "g",
        { key: number, class: "group" },
        h("text", { ...place }, t("partOf", { count, voters: voters.length })),
        h("text", { x: place.x, y: place.y + 17 }, size),
      );
    }),
  );
}

/** The visitor draws a line across links to cut them. */
function beginCut(app: App, layout: Layout, event: PointerEvent): void {
  const svg = event.currentTarget as SVGSVGElement;
  const isBackground =
    event.target === svg || (event.target as Element).closest(".links, .cut, .fence") !== null;
  if (app.selected) app.set({ selected: undefined });
  const canCut = app.canAct && app.shows("network");
  if (!canCut || !isBackground || event.pointerType === "touch" || event.button !== 0) return;
  const knife = svg.querySelector(".knife")!;
  const at = (move: PointerEvent): Point => {
    const box = svg.getBoundingClientRect();
    return { x: move.clientX - box.left, y: move.clientY - box.top };
  };
  const start = at(event);
  const move = (moved: PointerEvent) => knife.setAttribute("d", `M${point(start)}L${point(at(moved))}`);
  const end = (released: PointerEvent) => {
    svg.removeEventListener("pointermove", move);
    knife.removeAttribute("d");
    const links = crossed(layout, start, at(released));
    if (links.length > 0) void app.act({ do: "cut", links });
  };
  svg.setPointerCapture(event.pointerId);
  svg.addEventListener("pointermove", move);
  svg.addEventListener("pointerup", end, { once: true });
}
