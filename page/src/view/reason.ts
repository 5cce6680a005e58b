/** What follows the story of a scene: the paper's reason, and after the last scene a summary. */

import type { App } from "../app.js";
import { type Child, h } from "../dom.js";
import { rich, t, story as texts } from "../text.js";

const TUTORIAL = "docs/library/guide";

export function reason({ lesson, scenes, attempt }: App): Child {
  if (!lesson?.isAsked) return null;
  const { reason, beyond } = lesson.text;
  // The reason would give away the solution of a puzzle.
  const isSecret = lesson.scene.task?.isSecret && !lesson.isRevealed && attempt?.goal === undefined;
  return h(
    "div",
    { key: "reason", class: "reason" },
    !isSecret && [h("h2", {}, t("reason")), h("p", {}, rich(reason))],
    !isSecret && beyond && [h("h2", {}, t("beyond")), h("p", {}, rich(beyond))],
    lesson.scene === scenes.at(-1) && summary(),
  );
}

function summary(): Child {
  // Only the site of the manual has the tutorial beside the lesson.
  const tutorial = location.pathname.includes("/lesson/")
    ? h("a", { href: `../${TUTORIAL}.html` }, `${TUTORIAL}.md`)
    : h("code", {}, `${TUTORIAL}.md`);
  return [
    h("h2", {}, t("summary")),
    h(
      "ul",
      {},
      texts.summary.map((sentence) => h("li", {}, sentence)),
    ),
    h("p", {}, t("tutorial"), " ", tutorial),
  ];
}
