/** The bar at the top: the numbers of the scenes, the switch for experts, and the dialogs. */
import { h } from "../dom.js";
import { t, story as texts } from "../text.js";
import { follow } from "./story.js";
export function header(app) {
    const changing = ["network", "rules", "membership"].filter((part) => app.shows(part));
    return h("header", { class: "bar" }, h("a", { class: "brand", href: "#", "data-control": "home", onclick: follow(app, app.scenes[0].id) }, t("title")), h("nav", { "aria-label": t("scenes") }, h("ol", {}, numbers(app))), h("div", { class: "tools" }, app.canAct && changing.map((name) => tool(app, name)), app.lesson &&
        h("button", {
            key: "all",
            "data-control": "everything",
            "aria-pressed": String(app.showsAll),
            onclick: () => app.toggleEverything(),
        }, t("everything")), h("span", { key: "page" }, pageTools(app))));
}
/** The dialogs that do not change the run. On a small screen, they are at the end of the page. */
export function pageTools(app) {
    return ["cluster", "copy", "keys"].map((name) => tool(app, name));
}
function tool(app, name) {
    return h("button", { key: name, "data-control": name, "aria-haspopup": "dialog", onclick: () => app.set({ dialog: name }) }, t(name));
}
function numbers(app) {
    return app.scenes.map((scene, at) => {
        const title = texts.scenes[scene.id]?.title ?? scene.id;
        return h("li", { key: scene.id }, h("a", {
            href: `#${scene.id}`,
            "data-control": "scene",
            title,
            "aria-label": `${at + 1}. ${title}`,
            "aria-current": scene === app.lesson?.scene ? "page" : undefined,
            // The keyboard has the list of all scenes.
            tabindex: -1,
            onclick: follow(app, scene.id),
        }, at + 1));
    });
}
