/** Servers on the stage: discs with their timeouts, votes and copies. */
import { captionOf, countedIn, lastIndex, majority, standingOf } from "../cluster.js";
import { h } from "../dom.js";
import { inFull, sayApplied, sayStored } from "../say.js";
import { capitalize, t } from "../text.js";
import { selects } from "./press.js";
import { hue } from "./side.js";
export function server(app, layout, side, id, spot) {
    const state = side.state.servers[id];
    const { status, term } = state;
    const isPlain = !app.shows("roles");
    const role = status === "crashed" ? "crashed" : isPlain ? "server" : (state.role ?? "follower");
    const isAbout = (thing) => thing?.type === "server" && thing.server === id;
    const { isPlaying, current } = app.player;
    const kinds = [
        `server ${hue(app.shows("terms") ? term : 1)} is-${role} is-${status}`,
        !isPlain && `is-${standingOf(side.state, id)}`,
        (isAbout(app.selected) || isAbout(app.question?.thing)) && "is-selected",
        !isPlaying && current?.at === side.time && current.server === id && "is-acting",
    ];
    const { x, y, radius } = spot;
    return h("g", { key: `s${id}`, class: kinds.filter(Boolean).join(" ") }, h("circle", {
        class: "halo",
        cx: x,
        cy: y,
        r: radius + 13,
        "data-server": id,
        "aria-label": describe(app, side, id),
        ...selects(app, { type: "server", server: id }),
    }), h("g", { class: "drawing", "aria-hidden": "true" }, !isPlain && ring(side, state, spot), h("circle", { class: "disc", cx: x, cy: y, r: radius }), role === "candidate" && level(state, spot), isPlain ? contents(state, id, spot) : names(app, state, id, spot), status === "suspended" && pause(spot), !isPlain && labels(app, side, id, spot, layout)));
}
/** What the stage shows of a server, for screen readers. The table has the rest. */
function describe(app, { state }, id) {
    const server = state.servers[id];
    const { status, term, role = "follower" } = server;
    const caption = captionOf(state, id);
    const parts = app.shows("roles")
        ? [
            status !== "crashed" && t(role),
            caption && t(caption),
            app.shows("terms") && t("term", { term }),
            app.shows("data") && sayApplied(state, server),
        ]
        : [sayStored(server)];
    return [capitalize(inFull(id)), status !== "running" && t(status), ...parts].filter(Boolean).join(", ");
}
/** The election timeout. A full ring is the longest one, so that rings can be compared. */
function ring(side, { timeout, leaseUntil, status }, { x, y, radius }) {
    if (status === "crashed")
        return null;
    const { setup } = side.track.run;
    const fixed = setup.servers.map((server) => server.electionTimeout ?? 0);
    const longest = Math.max(setup.electionTimeout?.[1] ?? 300_000, ...fixed);
    const until = timeout?.until ?? leaseUntil;
    if (until === undefined || setup.manual)
        return null;
    const part = Math.max(0, Math.min(1, (until - side.time) / longest));
    const circle = { cx: x, cy: y, r: radius + 7, pathLength: 1, transform: `rotate(-90 ${x} ${y})` };
    return [
        timeout && h("circle", { class: "track", ...circle }),
        h("circle", {
            class: timeout ? "timeout" : "lease",
            "stroke-dasharray": `${part.toFixed(3)} 2`,
            ...circle,
        }),
    ];
}
/** A candidate fills up with votes. */
function level({ votes, membership }, { x, y, radius }) {
    const part = Math.min(1, (votes?.length ?? 0) / majority(membership.voters));
    const height = radius * (1 - 2 * part);
    const edge = Math.sqrt(Math.max(0, radius ** 2 - height ** 2));
    const sweep = height < 0 ? 1 : 0;
    return h("path", {
        class: "level",
        d: `M${x - edge} ${y + height}A${radius} ${radius} 0 ${sweep} 0 ${x + edge} ${y + height}Z`,
    });
}
function names(app, { term }, id, { x, y, radius }) {
    if (!app.shows("terms"))
        return [h("text", { class: "name", x, y: y + 6 }, `S${id}`)];
    const isSmall = radius < 29;
    return [
        h("text", { class: `name ${isSmall ? "is-small" : ""}`, x, y: y - 1 }, `S${id}`),
        h("text", { class: `term ${isSmall ? "is-small" : ""}`, x, y: y + (isSmall ? 11 : 16) }, t("term", { term })),
    ];
}
/** In the first scenes, servers show only what they store. */
function contents(server, id, { x, y, radius }) {
    const text = sayStored(server);
    const width = Math.min(radius * 1.4, 72);
    const isDown = server.status === "crashed";
    return [
        h("text", { class: "name", x, y: text ? y - 9 : y + 6 }, capitalize(inFull(id))),
        text &&
            h("g", { class: `value ${isDown ? "" : "is-decided"}` }, h("rect", { x: x - width / 2, y, width, height: 24, rx: 4 }), h("text", { x, y: y + 17 }, text)),
        isDown && h("text", { class: "down", x, y: y + radius + 17 }, t("crashed")),
    ];
}
function pause({ x, y, radius }) {
    const [left, top] = [x + radius * 0.72, y - radius * 0.72];
    const bars = h("path", { d: `M${left - 2.5} ${top - 4}v8m5 -8v8` });
    return h("g", { class: "pause" }, h("circle", { cx: left, cy: top, r: 10 }), bars);
}
/** Role, votes or copies, data, and the rest of the timeout, outside of the ring. */
function labels(app, side, id, spot, layout) {
    const server = side.state.servers[id];
    const { timeout, leaseUntil, clock, disk, status } = server;
    const role = status === "running" ? server.role : status;
    const caption = captionOf(side.state, id);
    const left = (until) => Math.max(0, Math.round((until - side.time) / 1000));
    const { manual } = side.track.run.setup;
    const line = (kind, text) => (text ? [{ kind, text }] : []);
    const lines = [
        // On a narrow stage, a longer caption does not fit. The table names outsiders too.
        ...line("role", caption && !(layout.isNarrow && caption === "outsider") && t(caption)),
        ...line("role", role && role !== "follower" && t(role)),
        ...counted(app, side, id),
        ...line("data", app.shows("data") && sayApplied(side.state, server)),
        ...line("note", clock !== 1 && t("clockSpeed", { speed: clock })),
        ...line("note", (leaseUntil ?? 0) > side.time && t("lease", { time: left(leaseUntil) })),
        ...line("note", disk.writes > 0 && (manual || !!disk.factor) && t("writing")),
        ...line("note", !!disk.factor && t("slowDisk")),
        ...line("note", disk.replaced && t("newDisk")),
        ...line("note", timeout && !manual && t("milliseconds", { time: left(timeout.until) })),
    ];
    const isNote = (line) => "kind" in line && line.kind === "note";
    const most = layout.isTight ? 0 : layout.isNarrow || spot.side === "above" ? 3 : 5;
    while (lines.length > most && lines.some(isNote))
        lines.splice(lines.findLastIndex(isNote), 1);
    // On a low stage, the server at the top has room for two lines on each side.
    const isAtTop = layout.isNarrow && Math.abs(spot.x - layout.center.x) < 5 && layout.spots.size > 3;
    if (!isAtTop || lines.length < 2)
        return write(lines, spot, layout);
    const raised = { ...spot, y: spot.y - 12 };
    const roles = lines.filter((line) => "kind" in line && line.kind === "role");
    const rest = lines.filter((line) => !roles.includes(line)).slice(0, 2);
    return [write(roles, { ...raised, side: "left" }, layout), write(rest, raised, layout)];
}
/** The votes of a candidate, or the copies that a leader knows of. They stay while time stands at the decision. */
function counted(app, { state, track, topic, time }, id) {
    const server = state.servers[id];
    const { role, votes, commit = 0, durable, followers = {} } = server;
    const step = track.moments.steps[topic];
    const decided = step?.server === id && step.at === time ? countedIn(step.event) : undefined;
    if (decided && step?.event.type === "elected")
        return places(server, decided);
    if (votes && role !== "leader")
        return places(server, votes);
    const index = decided ? commit : lastIndex(server);
    if (role !== "leader" || !app.shows("logs") || (!decided && index <= commit))
        return [];
    const others = Object.keys(followers).map(Number);
    const known = [...(durable >= index ? [id] : []), ...others.filter((it) => followers[it].match >= index)];
    return [...places(server, decided ?? known), { kind: "note", text: t("haveEntry", { index }) }];
}
/** The places of a majority, each with the server that gave its vote or has a copy. */
function places({ membership: { voters, outgoing } }, agreed) {
    const row = (voters, caption) => {
        const counted = agreed.filter((id) => voters.includes(id));
        const length = Math.max(majority(voters), counted.length);
        return { places: Array.from({ length }, (_, at) => counted[at]), caption };
    };
    return outgoing ? [row(outgoing, t("old")), row(voters, t("new"))] : [row(voters, "")];
}
function write(lines, { x, y, radius, side }, { isNarrow, center }) {
    const step = isNarrow ? 15 : 17;
    const distance = radius + (isNarrow ? 11 : 17);
    const height = lines.length * step;
    const wanted = side === "above" ? y - distance - height + 3 : side === "below" ? y + distance - 3 : y - height / 2;
    const top = Math.max(0, wanted);
    const anchor = side === "left" ? "end" : side === "right" ? "start" : "middle";
    const beside = side === "left" ? x - distance - 2 : side === "right" ? x + distance + 2 : x;
    return h("g", { class: `labels ${isNarrow ? "is-narrow" : ""}` }, lines.map((line, at) => {
        const middle = top + at * step + step / 2;
        if ("text" in line) {
            // A long text stays within the drawing.
            const width = line.text.length * (isNarrow ? 6.3 : 7.4) * (line.kind === "role" ? 1.24 : 1);
            const within = anchor === "end" ? Math.max(beside, width) : Math.min(beside, 2 * center.x - width);
            return h("text", { class: line.kind, x: within, y: middle + 4, "text-anchor": anchor }, line.text);
        }
        const width = line.places.length * step;
        const start = anchor === "end" ? beside - width : anchor === "start" ? beside : beside - width / 2;
        return [
            line.places.map((id, place) => {
                const center = start + place * step + step / 2;
                return [
                    h("circle", { class: id ? "place is-taken" : "place", cx: center, cy: middle, r: step / 2 - 1 }),
                    id && h("text", { class: "taker", x: center, y: middle + 4 }, id),
                ];
            }),
            line.caption && h("text", { class: "note", x: start + width + 4, y: middle + 4 }, line.caption),
        ];
    }));
}
