/** The run as text, and the safety properties. */

import type { App } from "../app.js";
import { h, memo, type Node } from "../dom.js";
import { properties, type Step } from "../engine.js";
import { find } from "../moments.js";
import { inShort, say } from "../say.js";
import { ms, plain, story, t } from "../text.js";
import type { Side } from "./side.js";

const SHOWN = 12;
const SHOWN_OF_ALL = 200;

export function steps(app: App, side: Side): Node {
  return memo(`steps-${side.name}`, [side.track, side.step, app.listsAll, app.shows("rules")], () =>
    listOf(app, side),
  );
}

function listOf(app: App, side: Side): Node {
  const { track, step } = side;
  const { steps } = track.moments;
  const all = app.listsAll
    ? Array.from({ length: step + 1 }, (_, at) => at)
    : track.history.stops.filter((stop) => stop <= step);
  const shown = all.slice(-(app.listsAll ? SHOWN_OF_ALL : SHOWN)).reverse();
  return h(
    "section",
    { key: "steps", class: "steps" },
    h(
      "h2",
      {},
      t("decisions"),
      h(
        "label",
        {},
        h("input", {
          type: "checkbox",
          "data-control": "allSteps",
          checked: app.listsAll,
          onchange: () => app.set({ listsAll: !app.listsAll }),
        }),
        t("allSteps"),
      ),
    ),
    shown.length === 0 && h("p", {}, t("noDecisions")),
    h(
      "ol",
      { reversed: true, class: app.listsAll ? "is-long" : "" },
      shown.map((at) =>
        h(
          "li",
          { key: at, "aria-current": at === all.at(-1) ? "step" : undefined },
          h(
            "button",
            { "data-control": "step", "data-step": at, onclick: () => app.player.jump(at) },
            h("time", {}, ms(steps[at]!.at, app.listsAll ? 1 : 0)),
            h("span", {}, plain(say(track, at, inShort)).replace(/\.$/, "")),
          ),
          h(
            "button",
            {
              class: "rule",
              "data-control": "whyStep",
              title: t("whyStep"),
              onclick: () => app.ask({ type: "step", step: at }),
            },
            origin(app, steps[at]!),
          ),
        ),
      ),
    ),
  );
}

/** Who acted, or the rule behind a decision. */
function origin(app: App, { event, rule }: Step): string {
  if (event.type === "action")
    return t(app.isOwn(app.player.track.run.actions[event.action]!) ? "you" : "script");
  if (event.type === "simulated") return t(`simulated.${event.kind}`);
  return (app.shows("rules") && rule) || t("why");
}

/** The safety properties of Figure 3, and which of them do not hold any more. */
export function safety(app: App, side: Side): Node {
  const { broken } = side.state;
  const others = Object.keys(broken).filter(
    (property) => !(properties as readonly string[]).includes(property),
  );
  return memo(`safety-${side.name}`, [broken], () =>
    h(
      "section",
      { key: "safety", class: "safety", "aria-label": t("safety") },
      h(
        "ul",
        {},
        [...properties, ...others].map((property) => {
          const text = story.properties[property];
          const isBroken = broken[property] !== undefined;
          const explain = () => {
            const pattern = { event: { type: "broken" as const, breach: { property } } };
            const step = find(app.player.track.moments, pattern);
            if (isBroken) app.ask({ type: "step", step });
            else app.set({ notice: text ? `${text.name}: ${text.text}` : undefined });
          };
          return h(
            "li",
            { key: property, class: isBroken ? "is-broken" : "" },
            h("span", { class: isBroken ? "" : "ok" }, isBroken ? "✕ " : "✓ "),
            h(
              "button",
              {
                class: "link",
                "data-control": "property",
                "data-property": property,
                onclick: explain,
              },
              text?.name ?? property,
            ),
            h("span", { class: "hidden" }, t(isBroken ? "isBroken" : "holds")),
          );
        }),
      ),
    ),
  );
}
