/** Starts the page. */

import { App } from "./app.js";
import { draw } from "./dom.js";
import { tell } from "./embed.js";
import { listen } from "./keys.js";
import type { Scene } from "./scenes.js";
import { load, loadTexts, t } from "./text.js";
import { page } from "./view/page.js";

/** The page. The tests read its state here. */
export let app: App;

async function start(): Promise<void> {
  const root = document.querySelector("#page")!;
  const [scenes] = await Promise.all([load<Scene[]>("scenes.json"), loadTexts()]);
  let isDue = false;
  let shown: App["lesson"];
  app = new App(scenes, () => {
    if (isDue) return;
    isDue = true;
    requestAnimationFrame(() => {
      isDue = false;
      const focused = document.activeElement;
      if (!root.querySelector(".screen, .is-embedded")) root.replaceChildren();
      draw(root, page(app));
      if (!focused?.isConnected && document.activeElement === document.body) focusStory();
      if (app.lesson !== shown) showBeginning();
      shown = app.lesson;
    });
  });
  document.title = t("title");
  addEventListener("popstate", () => void app.openLink(location.hash));
  await app.openLink(location.hash);
  listen(app);
  addEventListener("focusin", uncoverFocus);
  if (app.isEmbedded) tell(app);
  else acceptFiles();
}

/** The control that had the focus is gone, so the keyboard continues in the story. */
function focusStory(): void {
  const next = document.querySelector<HTMLElement>(".tale .primary") ?? document.querySelector(".task");
  next?.focus({ preventScroll: true });
}

/** On a small screen, an answer or a menu lies above the page. It closes when the focus leaves it. */
function uncoverFocus({ target, relatedTarget }: FocusEvent): void {
  const sheet = relatedTarget instanceof Element && relatedTarget.closest(".answer, .menu");
  if (!sheet || sheet.contains(target as Element) || getComputedStyle(sheet).position !== "fixed") return;
  if ((target as Element).closest(".answer, .menu")) return;
  app.set({ question: undefined, selected: undefined });
}

/** A recording can be dropped anywhere on the page. */
function acceptFiles(): void {
  addEventListener("dragover", (event) => event.preventDefault());
  addEventListener("drop", (event) => {
    event.preventDefault();
    const file = event.dataTransfer?.files[0];
    if (file) void app.openFile(file);
  });
}

/** On a small screen, the last scene may have been scrolled, and the number of this one be out of sight. */
function showBeginning(): void {
  scrollTo(0, 0);
  const numbers = document.querySelector(".bar nav");
  const current = numbers?.querySelector("[aria-current]");
  if (!numbers || !current) return;
  const [frame, box] = [numbers.getBoundingClientRect(), current.getBoundingClientRect()];
  numbers.scrollLeft += box.x - frame.x - (frame.width - box.width) / 2;
}

start().catch((error: Error) => {
  const message = Object.assign(document.createElement("p"), { className: "failure" });
  message.textContent = error.message;
  document.querySelector("main")?.replaceChildren(message);
});
