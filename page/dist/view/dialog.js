/** The frame of dialogs, and the small controls that they share. */
import { h } from "../dom.js";
import { t } from "../text.js";
import { notice } from "./notice.js";
export function frame(app, title, ...content) {
    return h("dialog", {
        key: title,
        "aria-label": title,
        created: (element) => element.showModal(),
        onclose: () => app.set({ dialog: undefined }),
        // A press beside the dialog closes it.
        onclick: (event) => event.target === event.currentTarget && closeDialog(),
    }, h("div", {}, h("header", {}, h("h2", {}, title), h("button", { class: "close", "data-control": "close", "aria-label": t("close"), onclick: closeDialog }, "✕")), content, notice(app)));
}
/** Closes the open dialog and returns the focus to where it was. */
export function closeDialog() {
    document.querySelector("dialog")?.close();
}
export function field(label, control) {
    return h("label", { class: "field" }, h("span", {}, label), control);
}
export function choice(name, value, options, change, label) {
    return h("select", {
        value,
        "data-control": name,
        "aria-label": label,
        onchange: (event) => change(event.target.value),
    }, options.map(([option, text]) => h("option", { key: option, value: option, selected: option === value }, text)));
}
export function checkbox(name, label, isChecked, change) {
    const onchange = (event) => change(event.target.checked);
    return h("label", { class: "check" }, h("input", { type: "checkbox", "data-control": name, checked: isChecked, onchange }), label);
}
/** A field of a form, which is called like the control. */
export function input(name, value, kind = { type: "text" }) {
    // The value is set only once. The page is drawn again while the visitor types.
    const created = (element) => element.setAttribute("value", value);
    return h("input", { name, "data-control": name, ...kind, created, autocomplete: "off", size: 8 });
}
