/** The whole page: the story, the cluster, its logs, and the time. */

import type { App } from "../app.js";
import { type Child, h, type Node } from "../dom.js";
import { say } from "../say.js";
import { plain, rich, t, story as texts } from "../text.js";
import { answer } from "./answer.js";
import { client } from "./client.js";
import { controls } from "./controls.js";
import { dialog } from "./dialogs.js";
import { header, pageTools } from "./header.js";
import { laneKey, lanes } from "./lanes.js";
import { logs } from "./logs.js";
import { notice } from "./notice.js";
import { reason } from "./reason.js";
import { type Side, sidesOf } from "./side.js";
import { stage } from "./stage.js";
import { safety, steps } from "./steps.js";
import { heading, sentence, story, turn } from "./story.js";
import { task, wordsOf } from "./task.js";
import { markKey, timeline } from "./timeline.js";

export function page(app: App): Node {
  const sides = sidesOf(app);
  const own = sides.at(-1)!;
  const other = sides.length > 1 && sides[0]!;
  const hasBook = app.shows("terms");
  const kinds = [
    `page is-${app.view}`,
    other && "is-comparing",
    hasBook && "has-book",
    app.shows("time") && "has-time",
    app.isAtMoment && "is-at-moment",
    app.isEmbedded && "is-embedded",
  ];
  const classes = kinds.filter(Boolean).join(" ");
  if (app.isEmbedded) return embedded(app, own, classes);
  const why = answer(app);
  // The story comes first, so that the keyboard reaches it first.
  return h(
    "div",
    { class: classes },
    h(
      "main",
      {},
      h(
        "div",
        { class: "screen" },
        h(
          "div",
          { class: "tale" },
          heading(app),
          !why && story(app),
          task(app),
          why,
          !why && reason(app),
          turn(app),
        ),
        panel(app, sides, own),
        hasBook && h("div", { key: "book", class: "book" }, other && outcome(app, own), logs(app, own)),
      ),
      // On a narrow screen, the stage comes first.
      reason(app),
      hasBook &&
        h(
          "div",
          { key: "more", class: "more" },
          other
            ? h(
                "section",
                { key: "other", class: "other" },
                outcome(app, other),
                h("p", { class: "said" }, rich(say(other.track, other.topic))),
                logs(app, other),
              )
            : app.shows("history") && steps(app, own),
          (app.shows("properties") || Object.keys(own.state.broken).length > 0) && safety(app, own),
        ),
      h("div", { key: "tools", class: "tools" }, pageTools(app)),
    ),
    app.shows("time") &&
      h("footer", {}, h("div", {}, controls(app), app.shows("history") && markKey()), timeline(app)),
    header(app),
    !app.dialog && notice(app),
    h(
      "p",
      { key: "live", class: "hidden", "aria-live": "polite" },
      !app.player.isPlaying && spoken(app, own),
    ),
    dialog(app, own),
  );
}

/** What a screen reader says when time stops. */
function spoken(app: App, { track, topic }: Side): string {
  const { text, hint, step } = wordsOf(app) ?? {};
  return plain(
    [app.isAtMoment ? sentence(app) : say(track, topic), hint ?? text, step].filter(Boolean).join(" "),
  );
}

function panel(app: App, sides: Side[], own: Side): Node {
  return h(
    "section",
    { key: "panel", class: "panel" },
    (app.shows("why") || app.view === "lanes") && headline(app, own),
    brokenRule(app, own),
    app.view === "lanes" ? [lanes(app, sides), laneKey()] : stage(app, own),
    client(app, own),
  );
}

/** Says that the algorithm does not keep one of its rules. */
function brokenRule(app: App, { state }: Side): Child {
  if (!state.mutation) return null;
  return h(
    "p",
    { key: "rule", class: "broken-rule" },
    t("ruleOff", { rule: plain(texts.mutations[state.mutation] ?? state.mutation) }),
    h(
      "button",
      { class: "link", "data-control": "restoreRule", onclick: () => void app.act({ do: "restoreRules" }) },
      t("restoreRule"),
    ),
  );
}

/** The title of an outcome in a comparison. */
function outcome(app: App, side: Side): Node {
  const own = app.otherTitle === "withTheRule" ? "withoutTheRule" : "yourChange";
  return h(
    "div",
    { key: "outcome", class: "outcome" },
    h("h2", {}, t(side.name === "other" ? app.otherTitle : own)),
    h(
      "button",
      { "data-control": "keep", "data-keep": side.name, onclick: () => app.player.keep(side.track) },
      t("keep"),
    ),
  );
}

/** The last decision in one sentence. */
function headline(app: App, { track, topic }: Side): Node {
  const hasReason = topic >= 0 && track.moments.steps[topic]?.event.type !== "action";
  const view = (view: App["view"]) =>
    h(
      "button",
      {
        key: view,
        "data-control": `view.${view}`,
        "aria-pressed": String(app.view === view),
        onclick: () => app.set({ view }),
      },
      t(`view.${view}`),
    );
  return h(
    "div",
    { key: "headline", class: "headline" },
    h(
      "p",
      {},
      h("span", {}, rich(say(track, topic))),
      " ",
      hasReason &&
        h(
          "button",
          { class: "link", "data-control": "why", onclick: () => app.ask({ type: "step", step: topic }) },
          t("why"),
        ),
    ),
    (app.shows("history") || app.view === "lanes") &&
      h("div", { class: "views", role: "group", "aria-label": t("view") }, view("stage"), view("lanes")),
  );
}

/** One scene without controls. A press or a key continues it. */
function embedded(app: App, side: Side, classes: string): Node {
  const { player } = app;
  return h(
    "main",
    {
      class: classes,
      "data-control": "embedded",
      onclick: () => (player.isPlaying ? player.hold() : player.play()),
    },
    h("div", { class: "headline" }, h("p", {}, rich(sentence(app) ?? say(side.track, side.topic)))),
    app.view === "lanes" ? lanes(app, [side]) : stage(app, side),
    app.shows("logs") && logs(app, side),
  );
}
