/** Servers and messages in drawings work as buttons. */

import type { App } from "../app.js";
import type { Thing } from "../why.js";

/** What makes an element of the stage a button that selects a thing, once the page has introduced that. */
export function selects(app: App, thing: Thing): object {
  if (app.isEmbedded || !app.shows(thing.type === "server" ? "actions" : "messages")) return { role: "img" };
  const select = () => {
    app.player.pause();
    app.set({ selected: thing });
  };
  return { role: "button", tabindex: 0, "data-control": thing.type, ...press(select) };
}

/** Moves the focus to the element for a server, a message or an entry, if it is shown. */
export function focus(thing: Thing): void {
  const names = {
    step: "",
    server: "server" in thing && `[data-server="${thing.server}"]`,
    message: "message" in thing && `[data-message="${thing.message}"]`,
    entry: "index" in thing && `[data-entry="own-${thing.server}-${thing.index}"]`,
  };
  const name = names[thing.type];
  if (name) document.querySelector<HTMLElement | SVGElement>(name)?.focus();
}

/** Handlers for an element of a drawing that works as a button. */
export function press(action: () => void): {
  onclick: () => void;
  onkeydown: (event: KeyboardEvent) => void;
} {
  return {
    onclick: action,
    onkeydown: (event) => {
      if (event.key !== "Enter" && event.key !== " ") return;
      event.preventDefault();
      event.stopPropagation();
      action();
    },
  };
}
