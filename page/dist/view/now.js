/** Beside the lanes: the state of each server at the moment that is shown. */
import { serversOf, standingOf } from "../cluster.js";
import { h } from "../dom.js";
import { committedIn } from "../history.js";
import { inFull } from "../say.js";
import { capitalize, t } from "../text.js";
import { hue } from "./side.js";
const CELL = 21;
const SHOWN = 8;
export function now(side, middle, pitch, x) {
    const isLow = pitch < 80;
    return h("g", { key: `now ${side.name}`, class: "now" }, serversOf(side.state).map((id) => row(side, id, middle(id), x, isLow)));
}
function row(side, id, y, x, isLow) {
    const { status, role = "follower", term, vote, timeout, log, snapshot } = side.state.servers[id];
    const standing = standingOf(side.state, id);
    const what = status === "running" ? (standing === "voter" || role === "leader" ? role : standing) : status;
    const parts = [
        vote !== undefined && t("votedFor", { vote: vote === id ? t("itself") : inFull(vote) }),
        timeout &&
            status === "running" &&
            !side.track.run.setup.manual &&
            t("timesOut", { time: Math.max(0, Math.round((timeout.until - side.time) / 1000)) }),
    ];
    const shown = Object.entries(log).slice(-SHOWN);
    const hidden = Object.keys(log).length - shown.length + (snapshot?.index ?? 0);
    const top = isLow ? y - 10 : y - 8;
    const left = isLow ? x + 126 : x;
    const isCommitted = (index, term) => committedIn(side.track, { index, term }) <= side.step;
    const cells = shown.map(([index, entry], at) => h("g", {
        key: index,
        class: `entry ${hue(entry.term)} ${isCommitted(Number(index), entry.term) ? "is-decided" : ""}`,
    }, h("rect", { x: left + (at + (hidden ? 1 : 0)) * CELL, y: top, width: CELL - 3, height: 17, rx: 2.5 }), h("text", { x: left + (at + (hidden ? 1 : 0)) * CELL + (CELL - 3) / 2, y: top + 12.5 }, entry.term)));
    return h("g", { key: id }, h("text", { class: "what", x, y: isLow ? y + 4 : y - 16 }, capitalize(t(what)), h("tspan", {}, ` ${t("term", { term })}`)), hidden > 0 && h("text", { class: "note", x: left, y: top + 12.5 }, "…"), cells, !isLow && h("text", { class: "note", x, y: y + 26 }, parts.filter(Boolean).join(" · ")));
}
