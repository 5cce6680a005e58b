/** The client: its requests, what became of them, and buttons for new ones. */
import { keyOf, nextValue } from "../cluster.js";
import { h } from "../dom.js";
import { inFull, sayCommand } from "../say.js";
import { ms, plain, rich, t } from "../text.js";
export function client(app, side) {
    const shown = Object.entries(side.state.requests).slice(-2);
    const isRecorded = side.track.recording !== undefined;
    return h("section", { key: "client", class: "client-bar", "aria-label": t(isRecorded ? "clients" : "clientBox") }, h("div", { class: "requests" }, shown.length === 0 && h("p", {}, t(isRecorded ? "noRecordedRequests" : "noRequests")), shown.map(([id, request]) => {
        const text = outcome(request, side.time);
        const number = app.shows("retries") && request.number !== undefined && `#${request.number} `;
        return h("p", { key: id, title: plain(text) }, number, rich(text));
    })), app.canAct && app.shows("actions") && buttons(app, side));
}
function buttons(app, { state }) {
    const [key, value] = [keyOf(state), nextValue(state)];
    const requests = Object.entries(state.requests);
    const request = Number(requests.findLast(([, { result }]) => !result)?.[0] ?? 0);
    const isCounting = requests.at(-1)?.[1].command.type === "increment";
    const button = (name, label, action, disabled = false) => h("button", { key: name, "data-control": name, disabled, onclick: () => void app.act(action) }, label);
    return h("div", { class: "acts" }, isCounting
        ? button("increment", t("incrementButton", { key }), { do: "increment", key })
        : button("write", t("writeButton", { key, value }), { do: "write", key, value }), button("read", t("readButton", { key }), { do: "read", key }), app.shows("retries") && [
        button("loseReply", t("loseReplyButton"), { do: "loseReply", request }, !request),
        button("retry", t("retryButton"), { do: "retry", request }, !request),
        button("retryAsNew", t("retryForgetful"), { do: "retry", request, forgetful: true }, !request),
    ], app.shows("requests") &&
        h("button", {
            key: "more",
            "data-control": "client",
            "aria-haspopup": "dialog",
            onclick: () => app.set({ dialog: "client" }),
        }, t("more")));
}
function outcome({ command, client, result, server, sentAt, tries }, time) {
    const values = { command: sayCommand(command), server: inFull(server), time: ms(time - sentAt), tries };
    if (command.type === "text") {
        const about = { ...values, client: client ?? 0, value: result?.value ?? "" };
        return t(result ? "request.replied" : "request.waits", about);
    }
    if (!result && server === undefined)
        return t("request.new", values);
    if (!result)
        return t(tries > 1 ? "request.retried" : "request.open", values);
    if (command.type === "write")
        return t("request.saved", values);
    return t("request.answered", { ...values, value: result.value ?? t("noValue") });
}
