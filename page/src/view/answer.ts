/** The answer to "why?": a sentence with the numbers, the evidence, the rule and the source line. */

import type { App } from "../app.js";
import { majority } from "../cluster.js";
import { type Child, h, type Node } from "../dom.js";
import { capitalize, plain, rich, t } from "../text.js";
import { type Evidence, explain } from "../why.js";
import { card } from "./card.js";
import { focus } from "./press.js";
import { hue } from "./side.js";

/** Where the focus was when the visitor asked. */
let asker: Element | null = null;

/** Closes the answer, and returns the focus to where the question was asked, or to what it was about. */
function close(app: App): void {
  const thing = app.question?.thing;
  app.set({ question: undefined });
  if (asker instanceof HTMLElement && asker.isConnected && asker !== document.body) asker.focus();
  else if (thing) focus(thing);
}

export function answer(app: App): Child {
  const { question, player, catalog } = app;
  if (!question) return null;
  const { title, answer, gloss, evidence, message, rule, step, more } = explain(
    player.track,
    question.step,
    question.thing,
  );
  const words = rule === undefined || !app.shows("rules") ? undefined : catalog?.rules[rule];
  const at = step === undefined ? undefined : player.track.moments.steps[step];
  const goThere = () => {
    player.jump(step!);
    app.ask(question.thing);
  };
  return h(
    "section",
    {
      key: "answer",
      class: "answer",
      "aria-label": t("why"),
      tabindex: -1,
      created: (element) => {
        asker = document.activeElement;
        element.focus({ preventScroll: true });
        element.scrollIntoView({ block: "nearest" });
      },
      onkeydown: (event: KeyboardEvent) => {
        if (event.key !== "Escape") return;
        event.stopPropagation();
        close(app);
      },
    },
    h(
      "button",
      {
        class: "close",
        "data-control": "closeAnswer",
        "aria-label": t("close"),
        onclick: () => close(app),
      },
      "✕",
    ),
    h("h2", {}, capitalize(title)),
    h("p", { class: "sentence" }, rich(answer)),
    evidence && picture(evidence),
    gloss && h("p", {}, gloss),
    message && card(message),
    words && [
      h(
        "blockquote",
        {},
        h("p", {}, words.text),
        h("cite", {}, t("rule", { rule: rule!, part: words.part })),
      ),
      h("p", { class: "source" }, h("span", {}, t("line", words as never)), h("code", {}, words.code)),
    ],
    more.length > 0 && [
      h("h3", {}, t("ledToThis")),
      h(
        "ul",
        {},
        more.map(({ label, thing }, key) =>
          h(
            "li",
            { key },
            h(
              "button",
              { class: "link", "data-control": "ledToThis", onclick: () => app.ask(thing) },
              plain(label),
            ),
          ),
        ),
      ),
    ],
    at &&
      step !== player.step &&
      h("button", { class: "go", "data-control": "goThere", onclick: goThere }, t("goThere")),
  );
}

function picture(evidence: Evidence): Node {
  if (evidence.type === "majority") {
    return h(
      "div",
      {},
      evidence.sets.map((voters) => {
        const agreed = voters.filter((id) => evidence.agreed.includes(id));
        const rest = voters.filter((id) => !agreed.includes(id));
        return h(
          "p",
          { class: "majority" },
          agreed.map((id) => h("span", { key: id, class: "place is-taken" }, id)),
          rest.map((id) => h("span", { key: id, class: "place" }, id)),
          h("span", {}, t("neededVotes", { needed: majority(voters), voters: voters.length })),
        );
      }),
    );
  }
  return h(
    "table",
    { class: "ends" },
    evidence.rows.map(({ server, last, terms }) =>
      h(
        "tr",
        { key: server },
        h("th", { scope: "row" }, `S${server}`),
        h(
          "td",
          {},
          terms.map((term, at) =>
            h("span", { class: `cell ${hue(term)} ${at === terms.length - 1 ? "is-decided" : ""}` }, term),
          ),
          h("b", {}, t("endsAt", { index: last.index, term: last.term })),
        ),
      ),
    ),
  );
}
