/**
 * Takes the lessons as a student does: reads each sentence, compares it with the picture, and does what the
 * tasks say. `PICTURES=DIR` saves what the student sees.
 */

import assert from "node:assert/strict";
import { readFileSync, writeFileSync } from "node:fs";
import { after, before, describe, test } from "node:test";
import { fillFromPicture, outOfView, pointAt } from "./picture.js";
import { skip, Visitor } from "./visitor.js";

/** @param {string} file */
const read = (file) => readFileSync(new URL(`../${file}`, import.meta.url), "utf8");
/** @type {import("../src/scenes.js").Scene[]} */
const scenes = JSON.parse(read("dist/scenes.json"));
/** @type {import("../src/scenes.js").Texts} */
const { scenes: texts } = JSON.parse(read("dist/text/en.json"));

const SCREENS = { laptop: [1366, 768], phone: [390, 740] };
/** Between two clicks, in milliseconds. */
const PAUSE = 10_000;
/** What must be on the screen without scrolling. */
const ESSENTIAL = ".told, .story .card, .task p:not(:empty), .tale .primary, .server .disc, .book tbody tr";

test("the texts of the scenes have no numbers of their own", () => {
  for (const [id, { title, ...text }] of Object.entries(texts)) {
    const words = JSON.stringify(text).replace(/\{[\w ]+\}|§[\d.]+|Figure \d/g, "");
    assert.doesNotMatch(words, /\d|\b(two|three|four|five)\b/i, id);
  }
});

test("each scene cites the paper for its reason", () => {
  for (const [id, { reason }] of Object.entries(texts)) assert.match(reason, /\((§|Figure )\d/, id);
});

describe("the lessons", { skip }, () => {
  const visitor = new Visitor();
  const { browser } = visitor;
  /** @param {(argument: string) => unknown} work @param {string} argument */
  const inPage = (work, argument) => browser.evaluate(`(${work})(${JSON.stringify(argument)})`);
  const textOf = (/** @type {string} */ selector) =>
    browser.evaluate(
      `[...document.querySelectorAll(${JSON.stringify(selector)})].map((it) => it.textContent).join("\\n")`,
    );

  before(async () => {
    await browser.start();
    await visitor.load("");
    await browser.evaluate(read("node_modules/axe-core/axe.min.js"));
  });
  after(() => visitor.end());

  /** Waits for the engine, and lets the page's time pass. @param {number} time */
  async function wait(time) {
    await visitor.see("await player.acting");
    await browser.pass(time);
    await browser.drawn();
  }

  /** Checks that a text says what is drawn, and that nothing is out of view. @param {string} name @param {string} selector @param {string} text */
  async function look(name, selector, text) {
    await browser.settled();
    if (process.env.PICTURES) writeFileSync(`${process.env.PICTURES}/${name}.png`, await browser.picture());
    const drawn = await inPage(fillFromPicture, text.replaceAll("**", ""));
    assert.equal(await textOf(selector), drawn, name);
    assert.deepEqual(await inPage(outOfView, ESSENTIAL), [], `${name}: out of view`);
  }

  /** @param {string} name */
  async function checkAccess(name) {
    await browser.settled();
    const options = {
      resultTypes: ["violations"],
      rules: { "target-size": { enabled: true }, "label-content-name-mismatch": { enabled: true } },
    };
    const found = await browser.evaluate(`axe.run(${JSON.stringify(options)}).then(({ violations }) =>
      violations.filter(({ id, impact }) => /serious|critical/.test(impact) || id.startsWith("landmark"))
        .map(({ id, nodes }) => id + ": " + nodes[0].html + nodes[0].failureSummary))`);
    assert.deepEqual(found, [], name);
  }

  /** Uses the controls that these words name. @param {string[]} words @param {number} pause */
  async function follow(words, pause) {
    for (const word of words) {
      const kind = await inPage(pointAt, word);
      assert.ok(kind, `nothing on the page is called "${word}"`);
      if (kind === "control") await browser.click("[data-target]");
      if (word === "Break a rule") await visitor.until("app.catalog");
      await wait(pause);
    }
  }

  /** Does what the task says, until it says nothing more. @param {string} id @param {number} pause */
  async function solve(id, pause) {
    if (!(await textOf(".task .step"))) await follow(["Show me a way"], pause);
    for (let steps = 0; steps < 8; steps++) {
      const words = await textOf(".task .step b");
      if (!words) break;
      await follow(words.split("\n"), pause);
      await browser.evaluate("scrollTo(0, 0)");
      assert.equal(await textOf(".task .hint"), "");
      assert.deepEqual(await inPage(outOfView, ESSENTIAL), [], `${id}: out of view after ${words}`);
    }
    await wait(PAUSE);
    assert.ok(await textOf(".task.is-solved"), await textOf(".task"));
  }

  for (const [screen, [width, height]] of Object.entries(SCREENS)) {
    for (const [number, { id, moments, task }] of scenes.entries()) {
      test(`${id} on a ${screen}: each sentence agrees with the picture, and the task works as written`, async () => {
        const name = `${screen}-${String(number + 1).padStart(2, "0")}-${id}`;
        const text = texts[id];
        await browser.resize(width, height);
        await visitor.visit(`#${id}`);
        for (const at of moments.keys()) {
          if (at > 0) await follow(["Continue"], PAUSE);
          await look(`${name}-${at + 1}`, ".told", text.moments[at]);
          assert.equal(await visitor.see("app.link()"), at === 0 ? `#${id}` : `#${id}/${at + 1}`);
        }
        await look(`${name}-${moments.length}`, ".task .question", text.question ?? text.answer);
        await checkAccess(name);
        if (task) {
          await solve(id, PAUSE);
          await look(`${name}-solved`, ".task .question", text.answer);
          if (await visitor.see("!!player.other")) await checkAccess(`${name}, compared`);
        }
        assert.deepEqual(browser.errors, []);
      });
    }
  }

  test("tasks also work for a visitor who does not wait, and a link restores the result", async () => {
    await browser.resize(1366, 768);
    for (const { id, moments, task } of scenes) {
      if (!task?.steps.some(({ until }) => until)) continue;
      await visitor.visit(`#${id}/${moments.length}`);
      await solve(id, 0);
      const [answer, link] = [await textOf(".task"), await visitor.see("app.link()")];
      await visitor.visit(link);
      assert.equal(await textOf(".task"), answer);
    }
  });

  /** The scene, what the visitor presses, and the hint. `Play` lets time run on. @type {[string, string[], RegExp][]} */
  const failures = [
    ["one-server", ["server 1", "Crash", "server 2", "Crash"], /Server 2 crashes\. Only 1 of 3 servers runs/],
    ["timeouts/3", ["server 3", "Time out now"], /You acted at 17\d ms/],
    ["timeouts/3", ["Go back", "server 2", "Time out now"], /Server 2 had a majority of the votes first/],
    ["split-vote/3", ["Play", "Pause"], /server \d began term 3/],
    [
      "catch-up/5",
      ["server 3", "Time out now"],
      /Server 3 won, because its log was complete: it ends with entry 3/,
    ],
    ["stale-reads/4", ["server 2", "Read here"], /request to server 2: read x\. That was not the next step/],
    ["lost-reply/4", ["Increase", "Play", "Pause"], /The client got the right answer, 2\./],
    ["puzzle", ["server 1", "Crash"], /Server 1 crashes\. A server still has/],
    ["write/4", ["server 4", "Crash", "server 4", "Restart"], /Server 4 restarts\. That is not a step/],
  ];
  for (const [link, words, hint] of failures) {
    test(`${link}: after ${words.join(", ")}, the hint says what happened`, async () => {
      await browser.resize(1366, 768);
      await visitor.visit(`#${link}`);
      await follow(words, PAUSE);
      assert.match(await textOf(".task .hint"), hint);
      await follow(["Start again"], 0).catch(() => follow(["Go back"], 0));
      assert.equal(await textOf(".task .hint"), "");
    });
  }

  test("equal steps can come in any order, and a changed run is never taken for the story", async () => {
    await visitor.visit("#write/4");
    await follow(["server 5", "Crash"], 0);
    await solve("write", 0);
    await visitor.visit("#lost-reply/1");
    await follow(["Increase"], PAUSE);
    assert.match(await textOf(".told"), /You changed what happens/);
  });

  test("no step is offered at a time when it cannot count", async () => {
    await visitor.visit("#catch-up/5");
    await follow(["Back to the last"], 0);
    assert.equal(await textOf(".task .step"), "");
    await follow(["To the question"], 0);
    await solve("catch-up", 0);
    await visitor.visit("#split-vote/3");
    await follow(["Play"], PAUSE);
    assert.deepEqual([await textOf(".task .step"), await textOf(".task button")], ["", "Start again"]);
  });

  test("the reasons for commits are those of the paper", async () => {
    await visitor.visit("#write/3");
    await follow(["Why?"], 0);
    assert.match(await textOf(".answer"), /leader's own term.*at least as up-to-date.*§5\.4\.1/);
    await visitor.visit("#joint-consensus/2");
    assert.match(await textOf(".headline p"), /2 of 3 old voters and 2 of 3 new voters/);
    await visitor.visit("#figure-8/1");
    await follow(["Server 1, entry 1"], 0);
    assert.match(await textOf(".answer .sentence"), /earlier term 2, so its copies do not count/);
  });

  test("no word of Raft appears before the scene that introduces it", async () => {
    const firsts = {
      leader: "timeouts",
      term: "split-vote",
      entry: "write",
      commit: "write",
      match: "catch-up",
      "SL.": "figure-8",
      Safety: "figure-8",
    };
    const shown = `[...document.querySelectorAll(".tale > :not(.turn), .panel, .book, .more, footer")].map((it) => it.textContent).join(" ")`;
    for (const [word, id] of Object.entries(firsts)) {
      for (const scene of scenes.slice(
        0,
        scenes.findIndex((it) => it.id === id),
      )) {
        await visitor.see(`app.openLink("#${scene.id}/${scene.moments.length}")`);
        assert.ok(!(await browser.evaluate(shown)).includes(word), `${word} in ${scene.id}`);
      }
    }
  });

  test("the sentence of every decision agrees with the state that is drawn", async () => {
    const links = [
      ...scenes.map(({ id }) => `#${id}`),
      ...[0, 2, 4, 6, 8, 10, 12, 14].map((seed) => `#?seed=${seed}`),
    ];
    for (const link of links) {
      await visitor.see(`app.openLink("${link}")`);
      const wrong = await visitor.see(`await (${checkDecisions})(player.track)`);
      assert.deepEqual(wrong, [], link);
    }
  });

  test("menus, answers, dialogs and the view over time are accessible, also in dark colours", async () => {
    await browser.prefer({ "prefers-color-scheme": "dark" });
    await visitor.visit("#puzzle");
    for (const fields of [
      `selected: { type: "server", server: 2 }`,
      `selected: undefined, view: "lanes", question: { thing: { type: "server", server: 1 }, step: player.step }`,
      ...["scenes", "cluster", "membership", "network", "client", "rules", "copy"].map(
        (it) => `dialog: "${it}"`,
      ),
    ]) {
      await visitor.see(`(await app.loadCatalog(), app.set({ ${fields} }))`);
      await checkAccess(fields);
    }
    await browser.prefer({});
  });
});

/** Runs in the page. Returns the sentences with a wrong number. @param {import("../src/history.js").Track} track */
async function checkDecisions(track) {
  const [{ say }, { stateAfter }] = await Promise.all(
    ["./say.js", "./moments.js"].map((name) => import(name)),
  );
  const { steps } = track.moments;
  const isRight = (/** @type {number} */ at) => {
    const { event, server: id = 0 } = steps[at];
    const server = stateAfter(track.moments, at).servers[id];
    const numbers =
      say(track, at, () => "")
        .match(/\d+/g)
        ?.map(Number) ?? [];
    if (event.type === "committed" && event.storedBy) {
      // The copies are a majority of each set of voters, and the table shows that the leader knows of them.
      const { storedBy, through } = event;
      const { voters, outgoing = voters } = stateAfter(track.moments, at - 1).servers[id].membership;
      const agrees = (/** @type {number[]} */ set) =>
        set.filter((it) => storedBy.includes(it)).length > set.length / 2;
      const isKnown = storedBy.every(
        (it) => it === id || (server.followers?.[it]?.match ?? through) >= through,
      );
      if (!agrees(voters) || !agrees(outgoing) || !isKnown) return false;
    }
    if (event.type === "committed") return numbers[0] === server.commit;
    if (event.type === "elected") return numbers[0] === server.term && server.role === "leader";
    if (event.type === "electionStarted" || event.type === "termAdopted") return numbers[0] === server.term;
    if (event.type === "voteGranted") return numbers[0] === server.term && server.vote === event.candidate;
    if (event.type === "appendRejected") return server.log[numbers[0]]?.term !== numbers[1];
    if (event.type !== "backTracked" || numbers.length === 0) return true;
    // The next entries that it sends begin where the sentence says.
    const sent = [...track.history.journeys.values()].find(
      ({ sent, message }) => sent > at && message.from === id && message.to === event.follower,
    )?.message.body;
    return sent?.type !== "append" || sent.entries.length === 0 || sent.prevLog.index + 1 === numbers[0];
  };
  const solid = [...track.history.commits.keys()].map((key) => key.split(" ")[0]);
  if (!track.run.setup.independent && new Set(solid).size < solid.length)
    return ["different entries at one index are drawn as committed"];
  return [...steps.keys()].filter((at) => !isRight(at)).map((at) => `${at}: ${say(track, at)}`);
}
