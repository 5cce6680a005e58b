/** What the scene tells at this moment, and the way to the next scene. */

import type { App } from "../app.js";
import { type Child, h, type Node } from "../dom.js";
import { tell } from "../facts.js";
import type { Recording } from "../history.js";
import type { Lesson } from "../lesson.js";
import { messageBehind } from "../messages.js";
import { rich, t, story as texts } from "../text.js";
import { card } from "./card.js";

export function heading(app: App): Node {
  const { lesson, scenes, player } = app;
  const { recording } = player.track;
  const other = recording
    ? t("recording", { seed: recording.seed })
    : t(app.finding ? "findingTitle" : "ownRun");
  return h(
    "div",
    { key: "heading", class: "heading" },
    h(
      "button",
      {
        class: "count",
        "data-control": "scenes",
        "aria-haspopup": "dialog",
        onclick: () => app.set({ dialog: "scenes" }),
      },
      lesson
        ? t("sceneCount", { number: scenes.indexOf(lesson.scene) + 1, count: scenes.length })
        : t("allScenes"),
      " ▾",
    ),
    h("h1", {}, lesson?.text.title ?? other),
  );
}

export function story(app: App): Node {
  const { lesson, player } = app;
  const { recording } = player.track;
  return h(
    "section",
    { key: "story", class: "story" },
    app.finding
      ? finding(app, app.finding)
      : lesson
        ? told(app, lesson)
        : recording
          ? recorded(app, recording)
          : paragraphs(t("ownRunText")),
  );
}

/** The text of the last moment, unless the visitor has changed the run. */
export function sentence({ lesson, moment }: App): string | undefined {
  if (!lesson || moment === undefined) return undefined;
  return tell(lesson.text.moments[moment]!, lesson.track, lesson.milestones[moment]!);
}

function told(app: App, lesson: Lesson): Child {
  const { player, moment = -1, isAtMoment } = app;
  const { milestones, scene, isAsked } = lesson;
  if (app.hasActed && !isAsked) {
    const back = () => app.toMoment(lesson.reached - 1);
    return [
      paragraphs(t("diverged")),
      h("button", { class: "primary", "data-control": "backToStory", onclick: back }, t("backToStory")),
    ];
  }
  // The task needs the room, and a sentence about another moment would disagree with the picture.
  const text = (isAtMoment || !isAsked || player.isPlaying) && sentence(app);
  const message =
    isAtMoment && scene.moments[moment]?.showsMessage && messageBehind(lesson.track, milestones[moment]!);
  // A second press does not wait for the animation.
  const proceed = () =>
    player.isPlaying ? app.toMoment(moment + 1) : player.playTo(milestones[moment + 1]!);
  return [
    text && h("div", { class: `sentence ${isAtMoment ? "" : "is-past"}` }, paragraphs(text)),
    message && card(message),
    milestones.length > 1 &&
      h(
        "div",
        { key: "progress", class: `progress ${text ? "" : "is-alone"}` },
        text &&
          moment < milestones.length - 1 &&
          h(
            "button",
            { key: "on", class: "primary", "data-control": "continue", onclick: proceed },
            t("continue"),
          ),
        milestones.map((_, at) =>
          h("button", {
            key: at,
            "data-control": "moment",
            "data-moment": at + 1,
            class: at < lesson.reached ? "is-done" : "",
            "aria-label": t("momentOf", { moment: at + 1, count: milestones.length }),
            "aria-current": text && at === moment ? "step" : undefined,
            onclick: () => app.toMoment(at),
          }),
        ),
      ),
  ];
}

/** What a recording is, and what the simulator found. */
function recorded({ player }: App, { failure, from, until }: Recording): Child {
  const last = player.track.moments.steps.length - 1;
  const isAtEnd = player.step === last;
  const name = failure && (texts.properties[failure.property]?.name ?? failure.property);
  return [
    paragraphs(t("recordingText", { from: seconds(from), until: seconds(until) })),
    h("p", { class: "told" }, rich(name ? t("recordingFails", { property: name }) : t("recordingHolds"))),
    failure && !isAtEnd
      ? h(
          "button",
          { key: "failure", "data-control": "toFailure", onclick: () => player.jump(last) },
          t("toFailure"),
        )
      : h(
          "button",
          {
            key: "beginning",
            class: "primary",
            "data-control": "fromBeginning",
            onclick: () => {
              player.jump(-1);
              player.play();
            },
          },
          t("fromBeginning"),
        ),
  ];
}

function seconds(time: number): string {
  return (time / 1_000_000).toFixed(1);
}

/** The scenes before and after this one. */
export function turn(app: App): Node {
  const at = app.lesson ? app.scenes.indexOf(app.lesson.scene) : -1;
  const link = (place: number, key: "previous" | "following") => {
    const scene = app.scenes[place];
    if (!scene || at < 0) return h("span", {});
    const title = texts.scenes[scene.id]?.title ?? scene.id;
    const props = { key, href: `#${scene.id}`, "data-control": key, onclick: follow(app, scene.id) };
    return h("a", props, t(key, { title }));
  };
  return h(
    "nav",
    { key: "turn", class: "turn", "aria-label": t("neighbours") },
    link(at - 1, "previous"),
    link(at + 1, "following"),
  );
}

/** Opens a scene without loading the page again. */
export function follow(app: App, id: string): (event: MouseEvent) => void {
  return (event) => {
    if (event.ctrlKey || event.metaKey || event.shiftKey) return;
    event.preventDefault();
    void app.openScene(id);
  };
}

function finding(app: App, { mutation, property, states, run }: App["finding"] & object): Child {
  const values = {
    rule: texts.mutations[mutation] ?? mutation,
    property: texts.properties[property]?.name ?? property,
    actions: run.actions.length,
    states: states.toLocaleString(),
  };
  return [
    paragraphs(t("findingText", values)),
    h(
      "button",
      {
        class: "primary",
        "data-control": "watchIt",
        onclick: () => app.player.play(),
        disabled: app.player.isPlaying,
      },
      t("watchIt"),
    ),
    h("p", { class: "told" }, t("findingWith")),
    h("button", { "data-control": "withRule", onclick: () => void app.compareWithRule() }, t("withRule")),
  ];
}

function paragraphs(text: string): Node[] {
  return text.split("\n").map((paragraph) => h("p", { class: "told" }, rich(paragraph)));
}
