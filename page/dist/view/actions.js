/** What a visitor can do with the selected server or message: buttons beside it. */
import { keyOf, leaderOf, nextValue, serversOf } from "../cluster.js";
import { h } from "../dom.js";
import { inFull, sayBody } from "../say.js";
import { capitalize, t } from "../text.js";
import { card } from "./card.js";
import { focus } from "./press.js";
/** A write then takes so long that a visitor can crash the server during it. */
const SLOW_DISK = 1000;
export function actionMenu(app, side, thing, layout, size) {
    const message = thing.type === "message" ? side.state.messages[thing.message] : undefined;
    const spot = thing.type === "server" ? layout.spots.get(thing.server) : undefined;
    if (thing.type === "server" && spot) {
        const title = capitalize(inFull(thing.server));
        const place = { x: spot.x, y: spot.y, beside: spot.radius + 22 };
        return menu(app, thing, title, null, serverItems(side, thing.server), place, size);
    }
    if (thing.type !== "message" || !message)
        return null;
    const items = messageItems(thing.message, message.arrivesAt === undefined);
    const title = capitalize(sayBody(message.body));
    return menu(app, thing, title, card(message), items, { ...layout.center, beside: 30 }, size);
}
function menu(app, thing, title, details, all, { x, y, beside }, size) {
    const items = all.filter(([, , part]) => app.canAct && app.shows(part));
    const columns = items.length > 11 ? 3 : 2;
    const width = details ? 272 : 8 + columns * 108;
    const height = (details ? 170 : 44) + Math.ceil((items.length + 1) / columns) * 36;
    const fits = x + beside + width < size.width;
    const left = Math.max(4, fits ? x + beside : x - beside - width);
    const top = Math.max(4, Math.min(y - height / 2, size.height - height - 4));
    return h("div", {
        key: `menu ${title}`,
        class: "menu",
        role: "group",
        "aria-label": title,
        style: `--left:${left.toFixed()}px;--top:${top.toFixed()}px;--width:${width}px;--columns:${columns}`,
        created: (element) => element.querySelector("button")?.focus({ preventScroll: true }),
        onkeydown: (event) => {
            if (event.key !== "Escape")
                return;
            event.stopPropagation();
            close(app, thing);
        },
    }, h("p", {}, title), details, app.shows("why") &&
        h("button", { key: "why", class: "is-first", "data-control": "menu.why", onclick: () => app.ask(thing) }, t("why")), items.map(([key, action]) => h("button", {
        key,
        "data-control": key,
        onclick: () => {
            close(app, thing);
            void app.act(action);
        },
    }, t(key))));
}
/** Returns the focus to the thing. */
function close(app, thing) {
    app.set({ selected: undefined });
    focus(thing);
}
function serverItems({ state, track }, server) {
    const { status, role, clock, disk } = state.servers[server];
    const others = serversOf(state).filter((id) => id !== server);
    const isAlone = others.every((id) => state.cut[`${id}>${server}`] && state.cut[`${server}>${id}`]);
    const links = others.flatMap((id) => [
        [id, server],
        [server, id],
    ]);
    const isUp = status !== "crashed";
    const isRunning = status === "running";
    const isFollowing = isRunning && role === "follower";
    const isManual = isUp && track.run.setup.manual;
    const key = keyOf(state);
    const items = [
        isUp
            ? ["act.crash", { do: "crash", server }, "actions"]
            : ["act.restart", { do: "restart", server }, "actions"],
        isRunning && ["act.suspend", { do: "suspend", server }, "suspend"],
        status === "suspended" && ["act.resume", { do: "resume", server }, "suspend"],
        isRunning && role !== "leader" && ["act.campaign", { do: "campaign", server }, "time"],
        isFollowing && ["act.lateTimeout", { do: "setTimeout", server, after: 400_000 }, "time"],
        others.length > 0 &&
            (isAlone
                ? ["act.reconnect", { do: "heal", links }, "network"]
                : ["act.isolate", { do: "cut", links }, "network"]),
        ["act.write", { do: "write", key, value: nextValue(state), server }, "requests"],
        ["act.read", { do: "read", key, server }, "requests"],
        ["act.readStale", { do: "read", key, server, stale: true }, "requests"],
        disk.factor
            ? ["act.normalDisk", { do: "slowDisk", server, factor: 1 }, "disks"]
            : ["act.slowDisk", { do: "slowDisk", server, factor: SLOW_DISK }, "disks"],
        clock === 1 && ["act.slowClock", { do: "setClock", server, speed: 0.1 }, "clocks"],
        clock === 1
            ? ["act.fastClock", { do: "setClock", server, speed: 1.5 }, "clocks"]
            : ["act.rightClock", { do: "setClock", server, speed: 1 }, "clocks"],
        isUp && ["act.snapshot", { do: "takeSnapshot", server }, "snapshots"],
        isFollowing && !!leaderOf(state) && ["act.transfer", { do: "transfer", to: server }, "everything"],
        isManual && disk.writes > 0 && ["act.completeWrite", { do: "completeWrite", server }, "everything"],
        isManual && role === "leader" && ["act.heartbeat", { do: "heartbeat", server }, "everything"],
        ["act.loseDisk", { do: "loseDisk", server }, "everything"],
    ];
    return items.filter((item) => !!item);
}
function messageItems(message, isHeld) {
    return [
        isHeld
            ? ["act.release", { do: "release", message }, "messages"]
            : ["act.hold", { do: "hold", message }, "messages"],
        ["act.drop", { do: "drop", message }, "messages"],
        ["act.deliver", { do: "deliver", message }, "messages"],
        ["act.duplicate", { do: "duplicate", message }, "messages"],
    ];
}
