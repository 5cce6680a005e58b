/** Keys that work anywhere on the page. In another page, only the space bar does. */

import type { App } from "./app.js";
import type { ServerId } from "./engine.js";
import type { Key } from "./text.js";
import { sidesOf } from "./view/side.js";

interface Shortcut {
  /** As the dialog "Keys" lists it. */
  label: string;
  text: Key;
  /** Which keys it is for; by default, the one that the label names. */
  isMeant?: (event: KeyboardEvent) => boolean;
  /** Returns false if there is nothing to do. */
  press: (app: App, event: KeyboardEvent) => unknown;
}

const step = 10_000;

export const shortcuts: Shortcut[] = [
  {
    label: "Space",
    text: "keys.play",
    isMeant: ({ key }) => key === " ",
    press: ({ player }) => (player.isPlaying ? player.hold() : player.play()),
  },
  {
    label: "→",
    text: "keys.next",
    isMeant: ({ key, shiftKey }) => key === "ArrowRight" && !shiftKey,
    press: (app) => void app.next(),
  },
  {
    label: "←",
    text: "keys.back",
    isMeant: ({ key, shiftKey }) => key === "ArrowLeft" && !shiftKey,
    press: ({ player }) => player.back(),
  },
  {
    label: "Shift →  Shift ←",
    text: "keys.time",
    isMeant: ({ key, shiftKey }) => shiftKey && (key === "ArrowRight" || key === "ArrowLeft"),
    press: ({ player }, { key }) => {
      player.pause();
      player.seek(player.time + (key === "ArrowRight" ? step : -step));
    },
  },
  {
    label: "Home",
    text: "keys.start",
    press: ({ player }) => player.jump(-1),
  },
  {
    label: "1 … 9",
    text: "keys.server",
    isMeant: ({ key }) => /^[1-9]$/.test(key),
    press: (app, { key }) => {
      const server = Number(key);
      if (!app.player.state.servers[server]) return false;
      app.player.pause();
      return app.set({ selected: { type: "server", server } });
    },
  },
  {
    label: "C",
    text: "keys.crash",
    press: (app) => {
      const [server, status] = selectedServer(app);
      return server && app.act({ do: status === "crashed" ? "restart" : "crash", server });
    },
  },
  {
    label: "S",
    text: "keys.suspend",
    press: (app) => {
      const [server, status] = selectedServer(app);
      return server && app.act({ do: status === "suspended" ? "resume" : "suspend", server });
    },
  },
  { label: "M", text: "keys.message", press: selectMessage },
  {
    label: "W",
    text: "keys.why",
    press: (app) => {
      app.ask(app.selected ?? { type: "step", step: sidesOf(app).at(-1)!.topic });
    },
  },
  {
    label: "V",
    text: "keys.view",
    press: (app) => app.set({ view: app.view === "stage" ? "lanes" : "stage" }),
  },
  { label: "N", text: "keys.everything", press: (app) => app.toggleEverything() },
  {
    label: "Esc",
    text: "keys.close",
    isMeant: ({ key }) => key === "Escape",
    press: (app) => app.set({ selected: undefined, question: undefined, notice: undefined }),
  },
  { label: "?", text: "keys.keys", press: (app) => app.set({ dialog: "keys" }) },
];

export function listen(app: App): void {
  addEventListener("keydown", (event) => {
    const { target } = event;
    const isBusy =
      event.defaultPrevented ||
      (app.isEmbedded && event.key !== " ") ||
      event.ctrlKey ||
      event.metaKey ||
      event.altKey ||
      document.querySelector("dialog");
    if (isBusy || (target instanceof Element && target.closest("input, select, textarea"))) return;
    // Buttons have their own use for the space bar.
    if (event.key === " " && target instanceof Element && target.closest("button, a")) return;
    const isLabel = (label: string) => label.toLowerCase() === event.key.toLowerCase();
    const shortcut = shortcuts.find(({ label, isMeant }) => (isMeant ? isMeant(event) : isLabel(label)));
    if (shortcut && shortcut.press(app, event) !== false) event.preventDefault();
  });
}

function selectedServer({ selected, player }: App): [ServerId | false, string | undefined] {
  const server = selected?.type === "server" && selected.server;
  return [server, server ? player.state.servers[server]?.status : undefined];
}

/** Selects the next message on its way. */
function selectMessage(app: App): unknown {
  const messages = Object.keys(app.player.state.messages).map(Number);
  const last = app.selected?.type === "message" ? app.selected.message : 0;
  const message = messages.find((id) => id > last) ?? messages[0];
  if (message === undefined) return false;
  app.player.pause();
  return app.set({ selected: { type: "message", message } });
}
