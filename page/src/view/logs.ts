/** The state of all servers as a table, with their logs aligned by index. */

import type { App } from "../app.js";
import { captionOf, lastIndex, leaderOf, progressOf, serversOf } from "../cluster.js";
import { type Child, h, memo, type Node } from "../dom.js";
import type { Entry, Index, Server, ServerId, State } from "../engine.js";
import { committedIn } from "../history.js";
import { sayEntry } from "../say.js";
import type { Part } from "../scenes.js";
import { t } from "../text.js";
import { hue, type Side } from "./side.js";
import { measured } from "./size.js";

type Column = "term" | "vote" | "commit" | "next" | "match";

/** The columns of numbers, the parts of the page that they belong to, and their widths in pixels. */
const columns: [Column, Part, number][] = [
  ["term", "terms", 32],
  ["vote", "votes", 30],
  ["commit", "commit", 46],
  ["next", "progress", 34],
  ["match", "progress", 38],
];

export function logs(app: App, side: Side): Node {
  const name = `logs-${side.name}`;
  const { size, created } = measured(name, app, { width: 448, height: 300 });
  const { state } = side;
  const selected = (app.selected ?? app.question?.thing) as { server?: ServerId } | undefined;
  const parts = [...columns.map(([, part]) => part), "logs", "retries"] as const;
  const known = parts.filter((part) => app.shows(part)).length;
  const inputs = [state, size.width, selected?.server, app.firstIndex, known];
  return h(
    "div",
    { key: name, class: "logs", created },
    memo(name, inputs, () => table(app, side, size.width, selected?.server)),
  );
}

function table(app: App, side: Side, width: number, selected: ServerId | undefined): Node {
  const { state } = side;
  const ids = serversOf(state);
  const last = Math.max(1, ...Object.values(state.servers).map(lastIndex));
  const shown = columns.filter(([, part]) => app.shows(part));
  const [who, cell] = width < 420 ? [50, 36] : [72, 41];
  const free = shown.reduce((rest, [, , taken]) => rest - taken, width - who);
  const count = app.shows("logs") ? Math.max(3, Math.floor(free / cell)) : 0;
  const first = Math.max(1, Math.min(app.firstIndex ?? Number.POSITIVE_INFINITY, last - count + 1));
  const indexes = Array.from({ length: count }, (_, at) => first + at);
  const move = (to: Index) => () => app.set({ firstIndex: to > last - count ? undefined : Math.max(1, to) });
  return h(
    "div",
    {},
    h(
      "table",
      {},
      h("caption", {}, t("logs")),
      h(
        "thead",
        {},
        h(
          "tr",
          {},
          h("th", { scope: "col", class: "who", style: `width:${who}px` }, t("column.server")),
          shown.map(([key, , width]) =>
            h(
              "th",
              {
                scope: "col",
                key,
                class: "number",
                style: `width:${width}px`,
                title: t(`column.${key}.title`),
              },
              key === "term" || key === "vote" ? t(`column.${key}`) : [key, h("small", {}, "Index")],
            ),
          ),
          indexes.map((index) => {
            const isMixed = termsAt(state, index).size > 1;
            return h(
              "th",
              { scope: "col", key: index, class: isMixed ? "is-mixed" : "", style: `width:${cell}px` },
              index,
              isMixed && " ≠",
            );
          }),
        ),
      ),
      h(
        "tbody",
        {},
        ids.map((id) => row(app, side, id, indexes, id === selected)),
      ),
    ),
    side.name === "own" &&
      count > 0 &&
      !app.isEmbedded &&
      h(
        "p",
        { class: "key" },
        app.shows("commit") && [
          h("span", { class: "cell is-decided t0" }),
          t("committed"),
          h("span", { class: "cell t0" }),
          t("notCommitted"),
        ],
        h("span", { class: "cell is-volatile t0" }),
        t("notDurable"),
        indexes.some((index) => termsAt(state, index).size > 1) &&
          h(
            "span",
            { class: "conflicts" },
            h("span", { class: "cell is-wrong t0" }),
            t("conflicts"),
            h("span", {}, t("termsDiffer")),
          ),
        last > count &&
          h(
            "span",
            { class: "pages" },
            h(
              "button",
              {
                "data-control": "earlierEntries",
                "aria-label": t("earlierEntries"),
                disabled: first === 1,
                onclick: move(first - count),
              },
              "‹",
            ),
            h(
              "button",
              {
                "data-control": "laterEntries",
                "aria-label": t("laterEntries"),
                disabled: first + count > last,
                onclick: move(first + count),
              },
              "›",
            ),
          ),
      ),
  );
}

function termsAt(state: State, index: Index): Set<number> {
  return new Set(Object.values(state.servers).flatMap(({ log }) => log[index]?.term ?? []));
}

function row(app: App, side: Side, id: ServerId, indexes: Index[], isSelected: boolean): Node {
  const { state } = side;
  const server = state.servers[id]!;
  const { status, role = "follower", term, vote, commit, snapshot, omitted = 0 } = server;
  const { next, match } = progressOf(state, id) ?? {};
  const numbers = { term, vote: vote && `S${vote}`, commit, next, match };
  const what = status !== "running" ? status : role !== "follower" ? role : captionOf(state, id);
  const hidden = Math.max(snapshot?.index ?? 0, omitted);
  const covered = indexes.filter((index) => index <= hidden).length;
  return h(
    "tr",
    {
      key: id,
      class: `${hue(term)} is-${status === "crashed" ? "crashed" : role} ${isSelected ? "is-selected" : ""}`,
    },
    h("th", { scope: "row" }, h("span", { class: "disc" }), `S${id}`, what && h("small", {}, t(what))),
    columns.map(
      ([key, part]) => app.shows(part) && h("td", { key, class: `number is-${key}` }, numbers[key] ?? "–"),
    ),
    covered > 0 &&
      h(
        "td",
        { key: "snapshot", colspan: covered },
        h(
          "span",
          {
            class: "cell is-snapshot",
            title: t(omitted ? "omittedTitle" : "snapshotTitle", { last: hidden }),
          },
          covered > 1 && !omitted ? t("snapshot", { last: hidden }) : `≤${hidden}`,
        ),
      ),
    indexes.slice(covered).map((index) => {
      const entry = server.log[index];
      return h("td", { key: index }, entry && cell(app, side, id, index, entry));
    }),
  );
}

/** From this entry on, a log will be replaced by that of the leader. */
function firstConflict({ log }: Server, leader: Server): Index {
  const conflicts = Object.entries(log).filter(
    ([index, { term }]) => (leader.log[Number(index)]?.term ?? term) !== term,
  );
  return Math.min(...conflicts.map(([index]) => Number(index)));
}

function cell(app: App, { state, name, track, step }: Side, id: ServerId, index: Index, entry: Entry): Node {
  const { commit = 0, durable, term } = state.servers[id]!;
  const leader = state.servers[leaderOf(state) ?? id]!;
  const isWrong = leader.term >= term && index > commit && index >= firstConflict(state.servers[id]!, leader);
  const isCommitted = committedIn(track, { index, term: entry.term }) <= step;
  const text = sayEntry(entry);
  const kinds = [
    `cell ${hue(entry.term)}`,
    isCommitted && "is-decided",
    index > durable && "is-volatile",
    isWrong && !isCommitted && "is-wrong",
    text.length > 4 && "is-long",
  ];
  const canAsk = name === "own" && !app.isEmbedded;
  const hidden = (text: string): Child => h("span", { class: "hidden" }, text);
  return h(
    canAsk ? "button" : "span",
    {
      class: kinds.filter(Boolean).join(" "),
      "data-entry": `${name}-${id}-${index}`,
      title: text.length > 5 ? text : undefined,
      ...(canAsk && {
        "data-control": "entry",
        onclick: () => app.ask({ type: "entry", server: id, index }),
      }),
    },
    hidden(t("cellBefore", { id, index })),
    h("i", {}, h("span", {}, entry.term), entry.type === "increment" && ` #${entry.number}`),
    h("span", { class: "command" }, text),
    hidden(t(isCommitted ? "committed" : "notCommitted")),
  );
}
