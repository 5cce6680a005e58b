/** A message above the page, or above its dialog. */

import type { App } from "../app.js";
import { type Child, h } from "../dom.js";
import { t } from "../text.js";

export function notice(app: App): Child {
  if (!app.notice) return null;
  return h(
    "div",
    { key: "notice", class: "notice", role: "status" },
    h("p", {}, app.notice),
    h(
      "button",
      {
        "aria-label": t("close"),
        "data-control": "closeNotice",
        onclick: () => app.set({ notice: undefined }),
      },
      "✕",
    ),
  );
}
