/** What comes next, unless the visitor acts. Election timeouts can be dragged to another time. */
import { h } from "../dom.js";
import { ms, t } from "../text.js";
import { path } from "./axes.js";
import { hue } from "./side.js";
export function ahead(app, side, axes, laneOf, ids) {
    const { state, time, track } = side;
    const messages = Object.entries(state.messages).flatMap(([key, { from, to, arrivesAt, sentAt, body }]) => {
        const isReply = track.history.journeys.get(Number(key))?.isRoutine && body.type !== "append";
        if (!arrivesAt || from === undefined || to === undefined || isReply)
            return [];
        const [start, end] = [axes.at(sentAt, laneOf(from)), axes.at(arrivesAt, laneOf(to))];
        const part = (time - sentAt) / Math.max(1, arrivesAt - sentAt);
        const here = { x: start.x + (end.x - start.x) * part, y: start.y + (end.y - start.y) * part };
        return h("path", {
            key: `ahead ${key}`,
            class: `ahead ${"term" in body ? hue(body.term) : "t0"}`,
            d: path(here, end),
        });
    });
    const timeouts = ids.flatMap((id) => {
        const { timeout, status } = state.servers[id];
        if (!timeout || status !== "running" || track.run.setup.manual)
            return [];
        // Beyond the edge, it stands at the edge.
        const isBeyond = timeout.until > axes.until;
        const shown = isBeyond ? axes.until : timeout.until;
        const end = axes.at(shown, laneOf(id));
        const line = h("path", { key: `due ${id}`, class: "due", d: path(axes.at(time, laneOf(id)), end) });
        const canDrag = side.name === "own" && app.canAct;
        const pill = h("g", {
            key: `pill ${id}`,
            class: `due ${canDrag ? "is-handle" : ""}`,
            "data-control": canDrag ? "timeout" : undefined,
            "data-timeout": id,
            onpointerdown: canDrag ? (event) => drag(app, axes, id, shown, event) : undefined,
            // The lanes would take it for a press at that time.
            onclick: (event) => event.stopPropagation(),
        }, h("title", {}, t("dragTimeout")), h("rect", { x: end.x - 19, y: end.y - 10, width: 38, height: 20, rx: 10 }), h("text", { x: end.x, y: end.y + 4 }, ms(timeout.until) + (isBeyond ? (axes.isDown ? " ↓" : " →") : "")));
        return [line, pill];
    });
    return h("g", {}, messages, timeouts);
}
/** The visitor drags an election timeout from the time at which it is shown. */
function drag(app, axes, server, from, event) {
    event.preventDefault();
    app.player.pause();
    const handle = event.currentTarget;
    const label = handle.querySelector("text").firstChild;
    const before = label.data;
    const moved = (to) => (axes.isDown ? to.clientY - event.clientY : to.clientX - event.clientX);
    const timeAt = (to) => Math.max(app.player.time, axes.timeAt(axes.along(from) + moved(to)));
    const move = (to) => {
        const by = axes.along(timeAt(to)) - axes.along(from);
        handle.setAttribute("transform", axes.isDown ? `translate(0 ${by})` : `translate(${by} 0)`);
        label.data = ms(timeAt(to));
    };
    const end = (to) => {
        handle.removeEventListener("pointermove", move);
        handle.removeAttribute("transform");
        label.data = before;
        if (Math.abs(moved(to)) < 2)
            return;
        void app.act({ do: "setTimeout", server, after: Math.round(timeAt(to) - app.player.time) });
    };
    handle.setPointerCapture(event.pointerId);
    handle.addEventListener("pointermove", move);
    handle.addEventListener("pointerup", end, { once: true });
}
