/** The dialogs that do not change the cluster itself: scenes, requests, rules, copies and keys. */
import { keyOf, nextValue, serversOf } from "../cluster.js";
import { h } from "../dom.js";
import { asCommand, asTest, explore } from "../engine.js";
import { shortcuts } from "../keys.js";
import { sayCommand } from "../say.js";
import { t, story as texts } from "../text.js";
import { paper } from "./card.js";
import { clusterDialog, membershipDialog, networkDialog } from "./cluster-dialogs.js";
import { closeDialog, field, frame, input } from "./dialog.js";
import { follow } from "./story.js";
export function dialog(app, side) {
    switch (app.dialog) {
        case "scenes":
            return scenesDialog(app);
        case "cluster":
            return clusterDialog(app);
        case "membership":
            return membershipDialog(app, side);
        case "network":
            return networkDialog(app, side);
        case "client":
            return clientDialog(app, side);
        case "rules":
            return rulesDialog(app);
        case "copy":
            return copyDialog(app);
        case "keys":
            return keysDialog(app);
        default:
            return null;
    }
}
function scenesDialog(app) {
    const entry = ({ id }) => h("li", { key: id }, h("a", {
        href: `#${id}`,
        "data-control": "listedScene",
        onclick: follow(app, id),
        "aria-current": app.lesson?.scene.id === id ? "page" : undefined,
    }, texts.scenes[id]?.title ?? id));
    return frame(app, t("scenes"), h("ol", { class: "scenes" }, app.scenes.map(entry)), paper(), h("p", { class: "paper" }, t("thesis")));
}
/** What the buttons for requests send. */
const kinds = {
    sendWrite: (key, value) => ({ do: "write", key, value }),
    sendIncrement: (key) => ({ do: "increment", key }),
    sendRead: (key) => ({ do: "read", key }),
    sendStaleRead: (key) => ({ do: "read", key, stale: true }),
};
function clientDialog(app, side) {
    const requests = Object.entries(side.state.requests).map(([id, request]) => [
        Number(id),
        request,
    ]);
    const key = keyOf(side.state);
    const send = (event) => {
        event.preventDefault();
        const form = new FormData(event.target, event.submitter);
        const [name, value, to] = ["key", "value", "sendTo"].map((field) => String(form.get(field) ?? ""));
        const target = to ? { server: Number(to) } : {};
        const act = kinds[form.get("do")];
        closeDialog();
        void app.act({ ...act(name, value), ...target });
    };
    const button = (kind) => h("button", { name: "do", value: kind, "data-control": kind }, t(kind));
    const retry = (request, forgetful) => () => {
        closeDialog();
        void app.act({ do: "retry", request, ...(forgetful && { forgetful }) });
    };
    return frame(app, t("moreRequests"), h("form", { onsubmit: send }, h("div", { class: "row" }, field(t("key"), input("key", key)), field(t("value"), input("value", nextValue(side.state))), field(t("sendTo"), h("select", { name: "sendTo", "data-control": "sendTo" }, h("option", { value: "" }, t("leaderOrNext")), serversOf(side.state).map((id) => h("option", { key: id, value: id }, `S${id}`))))), h("p", { class: "buttons" }, button("sendWrite"), button("sendIncrement"), button("sendRead"), button("sendStaleRead"))), requests.length > 0 && h("h3", {}, t("requests")), h("table", { class: "members" }, requests
        .slice(-8)
        .map(([id, { command, result }]) => h("tr", { key: id }, h("th", { scope: "row" }, sayCommand(command)), h("td", {}, result ? t("answeredShort") : t("openShort")), h("td", {}, !result && [
        h("button", { "data-control": "retryRequest", onclick: retry(id, false) }, t("retryButton")),
        " ",
        h("button", { "data-control": "retryForgetful", onclick: retry(id, true) }, t("retryForgetful")),
    ])))));
}
/** The mutation that the model checker works on. */
let searching;
function rulesDialog(app) {
    void app.loadCatalog();
    const search = async (mutation) => {
        searching = mutation;
        app.changed();
        await app.report(async () => {
            const found = await explore(mutation);
            if (found)
                await app.openRun(found.run, { ...found, mutation });
            else
                app.set({ notice: t("nothingFound"), dialog: undefined });
        });
        searching = undefined;
        app.changed();
    };
    const { mutation: broken } = app.player.state;
    return frame(app, t("rules"), h("p", {}, t("rulesText")), broken &&
        h("p", {}, h("button", {
            "data-control": "restoreRules",
            onclick: () => void app.act({ do: "restoreRules" }).then(closeDialog),
        }, t("restoreRules"))), h("ul", { class: "rules" }, app.catalog?.mutations.map(({ mutation, rule }) => h("li", { key: mutation }, h("p", {}, texts.mutations[mutation] ?? mutation, " ", h("small", {}, rule)), h("span", {}, h("button", {
        "data-control": "findShortest",
        "data-mutation": mutation,
        disabled: searching !== undefined,
        onclick: () => void search(mutation),
    }, t(searching === mutation ? "searching" : "findShortest")), h("button", {
        "data-control": "switchOff",
        "data-mutation": mutation,
        disabled: broken === mutation,
        onclick: () => void app.act({ do: "breakRule", mutation }).then(closeDialog),
    }, t("switchOff")))))));
}
/** The test of the moment that the dialog was opened for. */
let test;
function copyDialog(app) {
    const link = app.link();
    const { track, time } = app.player;
    const address = new URL(link, location.href);
    const embedded = new URL(address);
    embedded.search = "?embed";
    if (track.recording) {
        return frame(app, t("copy"), copyable(app, "copyCommand", `${track.recording.command} --watch`), app.isFromFile ? h("p", {}, t("noLinkToFile")) : copyable(app, "copyLink", address.href));
    }
    const run = { ...track.run, until: Math.round(time) };
    if (test?.link !== link) {
        test = { link, text: "…" };
        void asTest(track.run, Math.round(time)).then((text) => {
            test = { link, text };
            app.changed();
        }, (error) => {
            test = { link, text: error.message };
            app.changed();
        });
    }
    return frame(app, t("copy"), copyable(app, "copyLink", address.href), /^(localhost|127\.[\d.]+|\[::1\])$/.test(address.hostname) && h("p", {}, t("localLink")), app.finding && h("p", {}, t("linkLacksFinding")), copyable(app, "copyCommand", asCommand(run)), copyable(app, "copyTest", test.text), copyable(app, "copyEmbed", `<iframe src="${embedded.href}" width="720" height="520" title="${t("title")}"></iframe>`));
}
/** The text that was copied last. */
let copied = "";
function copyable(app, label, text) {
    const copy = async (event) => {
        // Without access to the clipboard, the text is selected for the visitor.
        event.currentTarget.closest("section")?.querySelector("textarea")?.select();
        await navigator.clipboard.writeText(text);
        copied = text;
        app.changed();
    };
    return h("section", { key: label, class: "copyable" }, h("h3", {}, t(label)), h("textarea", {
        readonly: true,
        rows: label === "copyTest" ? 5 : 2,
        value: text,
        "aria-label": t(label),
        "data-control": "copyText",
    }), h("button", { "data-control": label, onclick: (event) => void copy(event).catch(() => { }) }, t(copied === text ? "copied" : "copyButton")));
}
function keysDialog(app) {
    return frame(app, t("keys"), h("dl", { class: "keys" }, shortcuts.map(({ label, text }) => [
        h("dt", { key: label }, h("kbd", {}, label)),
        h("dd", { key: label }, t(text)),
    ])), h("p", {}, t("keysMouse")));
}
