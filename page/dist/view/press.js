/** Servers and messages in drawings work as buttons. */
/** What makes an element of the stage a button that selects a thing, once the page has introduced that. */
export function selects(app, thing) {
    if (app.isEmbedded || !app.shows(thing.type === "server" ? "actions" : "messages"))
        return { role: "img" };
    const select = () => {
        app.player.pause();
        app.set({ selected: thing });
    };
    return { role: "button", tabindex: 0, "data-control": thing.type, ...press(select) };
}
/** Moves the focus to the element for a server, a message or an entry, if it is shown. */
export function focus(thing) {
    const names = {
        step: "",
        server: "server" in thing && `[data-server="${thing.server}"]`,
        message: "message" in thing && `[data-message="${thing.message}"]`,
        entry: "index" in thing && `[data-entry="own-${thing.server}-${thing.index}"]`,
    };
    const name = names[thing.type];
    if (name)
        document.querySelector(name)?.focus();
}
/** Handlers for an element of a drawing that works as a button. */
export function press(action) {
    return {
        onclick: action,
        onkeydown: (event) => {
            if (event.key !== "Enter" && event.key !== " ")
                return;
            event.preventDefault();
            event.stopPropagation();
            action();
        },
    };
}
