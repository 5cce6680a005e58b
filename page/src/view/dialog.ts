/** The frame of dialogs, and the small controls that they share. */

import type { App } from "../app.js";
import type { Control } from "../controls.js";
import { type Child, h, type Node } from "../dom.js";
import { t } from "../text.js";
import { notice } from "./notice.js";

export function frame(app: App, title: string, ...content: Child[]): Node {
  return h(
    "dialog",
    {
      key: title,
      "aria-label": title,
      created: (element) => (element as HTMLDialogElement).showModal(),
      onclose: () => app.set({ dialog: undefined }),
      // A press beside the dialog closes it.
      onclick: (event: MouseEvent) => event.target === event.currentTarget && closeDialog(),
    },
    h(
      "div",
      {},
      h(
        "header",
        {},
        h("h2", {}, title),
        h(
          "button",
          { class: "close", "data-control": "close", "aria-label": t("close"), onclick: closeDialog },
          "✕",
        ),
      ),
      content,
      notice(app),
    ),
  );
}

/** Closes the open dialog and returns the focus to where it was. */
export function closeDialog(): void {
  document.querySelector("dialog")?.close();
}

export function field(label: string, control: Node): Node {
  return h("label", { class: "field" }, h("span", {}, label), control);
}

export function choice<T extends string>(
  name: Control,
  value: T,
  options: [T, string][],
  change: (value: T) => void,
  label?: string,
): Node {
  return h(
    "select",
    {
      value,
      "data-control": name,
      "aria-label": label,
      onchange: (event: Event) => change((event.target as HTMLSelectElement).value as T),
    },
    options.map(([option, text]) =>
      h("option", { key: option, value: option, selected: option === value }, text),
    ),
  );
}

export function checkbox(
  name: Control,
  label: string,
  isChecked: boolean,
  change: (isChecked: boolean) => void,
): Node {
  const onchange = (event: Event) => change((event.target as HTMLInputElement).checked);
  return h(
    "label",
    { class: "check" },
    h("input", { type: "checkbox", "data-control": name, checked: isChecked, onchange }),
    label,
  );
}

/** A field of a form, which is called like the control. */
export function input(name: Control, value: string, kind: object = { type: "text" }): Node {
  // The value is set only once. The page is drawn again while the visitor types.
  const created = (element: HTMLElement) => element.setAttribute("value", value);
  return h("input", { name, "data-control": name, ...kind, created, autocomplete: "off", size: 8 });
}
