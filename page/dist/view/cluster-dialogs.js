/** Dialogs for the cluster: a new one, its membership, and its network. */
import { serversOf, standingOf } from "../cluster.js";
import { h } from "../dom.js";
import { inFull } from "../say.js";
import { capitalize, t } from "../text.js";
import { checkbox, choice, closeDialog, field, frame, input } from "./dialog.js";
const roles = ["voter", "learner", "witness", "spare"];
/** The browser refuses other seeds, and names the limits. */
const SEED = { type: "number", min: 0, max: 2 ** 32 - 1 };
/** What the visitor chose for the next cluster. */
const plan = {
    roles: ["voter", "voter", "voter", "voter", "voter"],
    preVote: false,
    checkQuorum: false,
    lease: false,
    snapshots: false,
};
export function clusterDialog(app) {
    const count = plan.roles.length;
    const resize = (size) => {
        plan.roles = Array.from({ length: size }, (_, at) => plan.roles[at] ?? "voter");
        app.changed();
    };
    const start = (event) => {
        event.preventDefault();
        const seed = Number(new FormData(event.target).get("seed")) || 0;
        void app.report(() => app.openRun({ seed, setup: setupOf(), actions: [], until: 1_500_000 }));
    };
    return frame(app, t("cluster"), h("form", { onsubmit: start }, h("fieldset", { class: "sizes" }, h("legend", {}, t("serverCount")), [1, 2, 3, 4, 5, 6, 7, 8, 9].map((size) => h("button", {
        key: size,
        type: "button",
        "data-control": "serverCount",
        "aria-pressed": String(size === count),
        onclick: () => resize(size),
    }, size))), h("div", { class: "roles" }, plan.roles.map((role, at) => field(`S${at + 1}`, choice("role", role, roles.map((option) => [option, t(option)]), (value) => {
        plan.roles[at] = value;
    })))), options(app), field(t("seed"), input("seed", String(app.player.track.run.seed), SEED)), h("button", { class: "primary", "data-control": "start" }, t("start"))), h("h3", {}, t("randomRun")), h("p", {}, t("randomRunText")), h("form", {
        class: "inline",
        onsubmit: (event) => {
            event.preventDefault();
            const seed = Number(new FormData(event.target).get("drawnSeed")) || 0;
            history.pushState(null, "", `#?seed=${seed}`);
            void app.openLink(location.hash);
        },
    }, field(t("seed"), input("drawnSeed", "1", SEED)), h("button", { "data-control": "open" }, t("open"))), h("h3", {}, t("openRecording")), h("p", {}, t("openRecordingText")), h("input", {
        type: "file",
        accept: ".json,application/json",
        "data-control": "recordingFile",
        "aria-label": t("openRecording"),
        onchange: (event) => {
            const file = event.target.files?.[0];
            if (file)
                void app.openFile(file);
        },
    }));
}
function options(app) {
    const option = (name) => checkbox(`option.${name}`, t(`option.${name}`), plan[name], (isChecked) => {
        plan[name] = isChecked;
        app.changed();
    });
    return h("div", { class: "options" }, option("preVote"), option("checkQuorum"), option("lease"), option("snapshots"));
}
function setupOf() {
    return {
        servers: plan.roles.map((role) => (role === "voter" ? {} : { role })),
        ...(plan.preVote && { preVote: true }),
        ...(plan.checkQuorum && { checkQuorum: true }),
        ...(plan.lease && { leaseDrift: 10 }),
        ...(plan.snapshots && { snapshotEvery: 5 }),
    };
}
const changes = {
    voter: ["demote", "remove"],
    witness: ["remove"],
    learner: ["promote", "remove"],
    outsider: ["addVoter", "addLearner", "addWitness"],
};
/** The changes that the visitor chose, and not made yet. */
let chosen = new Map();
export function membershipDialog(app, side) {
    const { state } = side;
    const ids = serversOf(state);
    const make = () => {
        const kinds = [...chosen].map(([server, change]) => ({ change, server }));
        chosen = new Map();
        closeDialog();
        void app.act({ do: "changeMembership", changes: kinds });
    };
    const select = (id, value) => {
        if (value)
            chosen.set(id, value);
        else
            chosen.delete(id);
        app.changed();
    };
    return frame(app, t("membership"), h("p", {}, t("membershipText")), h("table", { class: "members" }, ids.map((id) => {
        const standing = standingOf(state, id);
        const possible = state.servers[id].disk.replaced ? ["readmit"] : changes[standing];
        const choices = [
            ["", t("noChange")],
            ...possible.map((change) => [change, t(`option.${change}`)]),
        ];
        return h("tr", { key: id }, h("th", { scope: "row" }, capitalize(inFull(id))), h("td", {}, t(standing)), h("td", {}, choice("change", chosen.get(id) ?? "", choices, (value) => select(id, value), t("changeOf", { id }))));
    })), h("p", { class: "buttons" }, h("button", {
        class: "primary",
        "data-control": "changeMembership",
        disabled: chosen.size === 0,
        onclick: make,
    }, t("changeMembership")), ids.length < 9 &&
        h("button", {
            "data-control": "addServer",
            onclick: () => void app.report(async () => select(await app.player.addSpare(), "addLearner")),
        }, t("addServer"))));
}
export function networkDialog(app, side) {
    const { cut } = side.state;
    const ids = serversOf(side.state);
    const toggle = (link, isCut) => void app.act({ do: isCut ? "cut" : "heal", links: [link] }).then(() => app.set({ dialog: "network" }));
    return frame(app, t("network"), h("p", {}, t("networkText")), h("table", { class: "network" }, h("tr", {}, h("th", {}, t("fromTo")), ids.map((to) => h("th", { key: to, scope: "col" }, `S${to}`))), ids.map((from) => h("tr", { key: from }, h("th", { scope: "row" }, `S${from}`), ids.map((to) => h("td", { key: to }, from !== to &&
        h("input", {
            type: "checkbox",
            "data-control": "link",
            checked: !cut[`${from}>${to}`],
            "aria-label": t("link", { from, to }),
            onchange: (event) => toggle([from, to], !event.target.checked),
        })))))), h("form", {
        class: "inline",
        onsubmit: (event) => {
            event.preventDefault();
            const inside = new FormData(event.target).getAll("inside").map(Number);
            const others = ids.filter((id) => !inside.includes(id));
            const links = inside.flatMap((one) => others.flatMap((other) => [
                [one, other],
                [other, one],
            ]));
            closeDialog();
            // Other links remain as they are, so that there can be more than two groups.
            if (links.length > 0)
                void app.act({ do: "cut", links });
        },
    }, h("fieldset", {}, h("legend", {}, t("groupOf")), ids.map((id) => h("label", { key: id, class: "check" }, h("input", { type: "checkbox", name: "inside", "data-control": "inside", value: id }), `S${id}`))), h("button", { "data-control": "separate" }, t("separate")), h("button", {
        type: "button",
        "data-control": "healAll",
        disabled: Object.keys(cut).length === 0,
        onclick: () => {
            closeDialog();
            void app.act({ do: "heal" });
        },
    }, t("healAll"))));
}
