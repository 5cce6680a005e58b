/**
 * Uses every control of the page, and checks what it does to the state of the cluster. A control in
 * `src/controls.ts` or a key in `src/keys.ts` without a test fails the run, and so does an element that
 * reacts and is not in the list.
 */

import assert from "node:assert/strict";
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { after, before, describe, test } from "node:test";
import { compare, failingSimulation, record, simulate, skip, Visitor } from "./visitor.js";

/** @typedef {import("./visitor.js").Control} Control */
/** @typedef {import("../src/engine.js").Action} Action */
/** @typedef {import("../src/engine.js").Run} Run */

/** A module of the built page. @param {string} name */
const built = (name) => import(new URL(`../dist/${name}.js`, import.meta.url).href);
const { controls } = /** @type {typeof import("../src/controls.js")} */ (await built("controls"));
const { shortcuts } = /** @type {{ shortcuts: { label: string }[] }} */ (await built("keys"));

/** @type {import("../src/scenes.js").Scene[]} */
const scenes = JSON.parse(readFileSync(new URL("../dist/scenes.json", import.meta.url), "utf8"));

const visitor = new Visitor();
const { browser } = visitor;
/** @type {Set<string>} */
const tested = new Set();

/** A test of these controls, which must use them. @param {Control[]} names @param {string} effect @param {() => Promise<void>} body */
function uses(names, effect, body) {
  test(`${names.join(", ")}: ${effect}`, async () => {
    visitor.used.clear();
    await body();
    for (const name of names) assert.ok(visitor.used.has(name), `${name} was not used`);
    assert.deepEqual(browser.errors, []);
    for (const name of names) tested.add(name);
  });
}

/** Three servers. Server 1 leads from the beginning. @param {Action[]} actions @param {object} setup @returns {Run} */
const led = (actions = [], setup = {}) => ({
  seed: 7,
  setup: { servers: [{}, {}, {}], ...setup },
  actions: [{ at: 0, do: "campaign", server: 1 }, ...actions],
  until: 1_000_000,
});
const NOW = 200_000;
/** The last action of the run, as it is in the page's state. */
const lastAction = "run.actions.findLast(({ at }) => at <= player.time)";
const isAnswered = (/** @type {number} */ request) => `state.requests[${request}]?.result`;

describe("the controls", { skip }, () => {
  before(async () => {
    await browser.start();
    await visitor.load("");
  });
  after(() => visitor.end());

  uses(["home", "scene", "previous", "following"], "open scenes", async () => {
    await visitor.open("#write/2");
    await visitor.use("home");
    await visitor.until(`app.lesson.scene === app.scenes[0]`);
    await visitor.use("scene", `[href="#write"]`);
    await visitor.until(`app.lesson.scene.id === "write" && player.step === player.milestones[0]`);
    await visitor.use("following");
    await visitor.until(`app.lesson.scene === app.scenes[5]`);
    await visitor.use("previous");
    await visitor.until(`app.lesson.scene === app.scenes[4]`);
  });

  uses(["scenes", "listedScene", "paper"], "the list of scenes opens one, and cites the paper", async () => {
    await visitor.open("#write");
    await visitor.use("scenes");
    // Its address is on another site, so it is checked and not opened.
    assert.match(await browser.until(`document.querySelector("[data-control=paper]")?.href`), /raft\.pdf$/);
    visitor.used.add("paper");
    await visitor.use("listedScene", `[href="#puzzle"]`);
    await visitor.until(`app.lesson.scene.id === "puzzle" && !document.querySelector("dialog")`);
  });

  uses(["everything"], "shows the terms and logs in the first scenes", async () => {
    await visitor.open("#copies");
    assert.equal(await browser.evaluate(`document.querySelector(".logs")`), null);
    await visitor.use("everything");
    await visitor.until(
      `app.lesson.scene.id === "one-server" && document.querySelectorAll(".logs tbody tr").length === 3`,
    );
    await visitor.use("everything");
    await visitor.until(`document.querySelector(".logs") === null`);
  });

  uses(["moment", "continue"], "go to a moment of the story", async () => {
    await visitor.open("#write/4");
    await visitor.use("moment", `[data-moment="2"]`);
    await visitor.until(`player.step === player.milestones[1] && player.current.event.type === "sent"`);
    await visitor.choose("speed", "1");
    await visitor.use("continue");
    await visitor.until(`player.step === player.milestones[2] && !player.isPlaying`);
  });

  uses(["backToStory"], "drops the visitor's changes", async () => {
    await visitor.open("#write/2");
    await browser.press("1");
    await visitor.use("act.crash");
    await visitor.until(`state.servers[1].status === "crashed" && player.milestones.length < 4`);
    await visitor.use("backToStory");
    await visitor.until(
      `player.milestones.length === 4 && run.actions.length === app.lesson.scene.run.actions.length`,
    );
  });

  uses(["goBack", "tryAgain"], "go to the beginning, and to the question", async () => {
    await visitor.open("#timeouts/3");
    // At the usual speed, the time for the task ends soon after the crash, and another button appears.
    await visitor.choose("speed", "1000");
    await visitor.use("goBack");
    await visitor.until("player.time === 0");
    await browser.press("2");
    await visitor.use("act.crash");
    await visitor.use("tryAgain");
    await visitor.until("!app.hasActed && app.moment === 2");
  });

  uses(["showMe", "nextScene"], "do the step of a task, and go on", async () => {
    await visitor.open("#isolated-leader/3");
    await visitor.choose("speed", "1");
    await visitor.use("showMe");
    await visitor.until(`player.step === app.attempt.goal && Object.keys(state.cut).length === 0`);
    await visitor.use("nextScene");
    await visitor.until(`app.lesson.scene.id === "conflicting-logs"`);
  });

  uses(["back", "next", "play"], "move from decision to decision", async () => {
    await visitor.openRun(led(), NOW);
    // From the last decision, there is none to go on to.
    const last = await visitor.see(`(player.back(), player.step)`);
    await visitor.use("back");
    const earlier = await visitor.until(`player.step < ${last} && player.step`);
    assert.equal(earlier, await visitor.see(`player.track.history.stops.findLast((stop) => stop < ${last})`));
    await visitor.use("next");
    await visitor.until(`!player.isPlaying && player.step > ${earlier}`);
    assert.equal(
      await visitor.see("player.step"),
      await visitor.see(`player.track.history.stops.find((stop) => stop > ${earlier})`),
    );
    const time = await visitor.see("player.time");
    await visitor.use("play");
    await visitor.until(`player.isPlaying && player.time > ${time}`);
    await visitor.use("play");
    await visitor.until("!player.isPlaying && player.isHeld");
  });

  uses(["speed"], "sets how fast time passes", async () => {
    await visitor.openRun(led(), NOW);
    const ratio = async (/** @type {string} */ speed) => {
      await visitor.choose("speed", speed);
      const { time, began } = await visitor.see(
        `(player.play(), { time: player.time, began: performance.now() })`,
      );
      await visitor.until(`player.time > ${time} && performance.now() > ${began + 150}`);
      return visitor.see(`(player.hold(), (player.time - ${time}) / (performance.now() - ${began}) / 1000)`);
    };
    // A busy machine shows fewer frames, so time can pass more slowly.
    const [slow, fast] = [await ratio("1000"), await ratio("10")];
    assert.ok(slow > 0 && slow < 0.0015 && fast > 0.01 && fast < 0.15, `${slow}, ${fast}`);
    await visitor.choose("speed", "auto");
    await visitor.until(`player.speed === "auto"`);
  });

  uses(["timeline"], "goes to any time", async () => {
    await visitor.openRun(led(), NOW);
    const at = (/** @type {number} */ time) =>
      browser.evaluate(`(() => {
        const line = document.querySelector(".timeline .axis").getBoundingClientRect();
        const end = document.querySelector(".timeline svg").getAttribute("aria-valuemax") * 1000;
        return { x: line.x + (line.width * ${time}) / end, y: line.y };
      })()`);
    await browser.drag(await at(NOW), await at(100_000));
    visitor.used.add("timeline");
    await visitor.until(`Math.abs(player.time - 100_000) < 1_500`);
    assert.equal(
      await visitor.see("player.step"),
      await visitor.see("moments.stepAt(player.track.moments, player.time)"),
    );
  });

  uses(["allSteps", "step", "whyStep"], "the run as text", async () => {
    await visitor.openRun(led(), NOW);
    await visitor.use("allSteps");
    await visitor.until(`document.querySelectorAll(".steps li").length === Math.min(200, player.step + 1)`);
    await visitor.use("allSteps");
    const step = await visitor.until(`!app.listsAll && player.track.history.stops[1]`);
    await visitor.use("step", `[data-step="${step}"]`);
    await visitor.until(`player.step === ${step}`);
    await visitor.use("whyStep");
    await visitor.until(`app.question?.thing.step === ${step}`);
  });

  uses(["why", "closeAnswer"], "explain the last decision, with its line of code", async () => {
    await visitor.openRun(led(), NOW);
    await visitor.use("why");
    const rule = await visitor.until(`app.catalog && steps[app.question.thing.step].rule`);
    const text = await browser.until(`document.querySelector(".answer blockquote")?.textContent`);
    assert.match(text, new RegExp(`Rule ${rule}`));
    const [place, code] = await browser.evaluate(
      `[...document.querySelector(".source").children].map((it) => it.textContent)`,
    );
    const [, file, line] = /^(.*), line (\d+)$/.exec(place) ?? [];
    const lines = readFileSync(new URL(`../../${file}`, import.meta.url), "utf8").split("\n");
    const source = lines.slice(Number(line) - 1).join("");
    assert.ok(source.replace(/\s/g, "").startsWith(code.replace(/\s/g, "")), code);
    assert.match(code, /;$/);
    await visitor.use("closeAnswer");
    await visitor.until(`!app.question && document.activeElement.dataset.control === "why"`);
  });

  uses(["ledToThis", "goThere"], "follow the causes of a decision", async () => {
    await visitor.openRun(led(), NOW);
    await visitor.see(`app.ask({ type: "step", step: find({ event: { type: "elected" } }) })`);
    await visitor.use("ledToThis");
    const cause = await visitor.until(
      `steps[app.question.thing.step].event.type !== "elected" && app.question.thing.step`,
    );
    await visitor.use("goThere");
    await visitor.until(`player.step === ${cause}`);
  });

  uses(["view.lanes", "view.stage", "zoomIn", "zoomOut", "lanes", "lane"], "the run over time", async () => {
    await visitor.openRun(led(), NOW);
    await visitor.use("view.lanes");
    const marks = `document.querySelectorAll(".lanes text.tick")`;
    const first = await browser.until(`${marks}[0]?.textContent`);
    await visitor.use("zoomIn");
    await browser.until(`Number(${marks}[0].textContent) > ${first}`);
    await visitor.use("zoomOut");
    await browser.until(`${marks}[0].textContent === "${first}"`);
    const { x, y, time } = await browser.evaluate(`(() => {
      const mark = [...${marks}].find((it) => it.textContent === "100") ?? ${marks}[1];
      const box = mark.getBoundingClientRect();
      return { x: box.x + box.width / 2, y: box.y + 22, time: mark.textContent * 1000 };
    })()`);
    await browser.drag({ x, y }, { x, y });
    visitor.used.add("lanes");
    await visitor.until(`Math.abs(player.time - ${time}) < 2000`);
    await visitor.use("lane", `[data-server="2"]`);
    await visitor.until(`app.selected?.server === 2 && document.querySelector(".menu")`);
    await browser.press("Escape");
    await visitor.use("view.stage");
    await browser.until(`document.querySelector(".stage svg")`);
  });

  uses(["lineOfMessage"], "explains a message of the past", async () => {
    await visitor.openRun(led(), 60_000);
    await visitor.use("view.lanes");
    await visitor.use("lineOfMessage");
    await visitor.until(`app.question?.thing.message`);
  });

  uses(["timeout"], "is dragged to another time", async () => {
    await visitor.openRun(led(), NOW);
    await visitor.use("view.lanes");
    // Now a pixel is a millisecond, and the ends of timeouts are in sight.
    await visitor.use("zoomOut");
    const { x, y, server } = await visitor.until(`(() => {
      if (app.scale !== 0.5) return;
      const pill = [...document.querySelectorAll("[data-control=timeout]")].find((it) => !it.textContent.includes("→"));
      const box = pill?.getBoundingClientRect();
      return box && { x: box.x + box.width / 2, y: box.y + box.height / 2, server: pill.dataset.timeout };
    })()`);
    const before = await visitor.see(`state.servers[${server}].timeout.until`);
    await browser.drag({ x, y }, { x: x - 40, y });
    visitor.used.add("timeout");
    const now = await visitor.until(
      `${lastAction}.do === "setTimeout" && state.servers[${server}].timeout.until`,
    );
    assert.ok(Math.abs(before - now - 40_000) < 1_500, `${before} ${now}`);
  });

  uses(["entry", "earlierEntries", "laterEntries"], "show and explain the log", async () => {
    const log = Array.from({ length: 20 }, (_, at) => ({ term: 1, key: "x", value: String(at) }));
    const servers = [{ disk: { term: 1, log } }, { disk: { term: 1, log } }, {}];
    await visitor.openRun(led([], { servers }), NOW);
    const columns = `[...document.querySelectorAll(".logs thead th:not(.who, .number)")].map((it) => parseInt(it.textContent))`;
    // The page may draw the beginning of the run first.
    await browser.until(`${columns}.includes(20)`);
    await visitor.use("earlierEntries");
    await browser.until(`!${columns}.includes(20)`);
    await visitor.use("entry", `[data-entry="own-1-${await browser.evaluate(`${columns}[0]`)}"]`);
    const sentence = await browser.until(`document.querySelector(".answer .sentence")?.textContent`);
    assert.match(sentence, /commits .* of 3 have it on disk.* That commits entry/);
    await visitor.use("laterEntries");
    await browser.until(`${columns}.includes(20)`);
  });

  uses(["server", "message", "menu.why"], "are selected and explained", async () => {
    await visitor.openRun(led(), 0);
    await visitor.see(`player.jump(find({ event: { type: "sent" } }))`);
    await visitor.use("server", `[data-server="3"]`);
    await visitor.until(`app.selected?.server === 3`);
    await visitor.use("menu.why");
    await visitor.until(`app.question?.thing.server === 3`);
    await browser.press("Escape");
    await visitor.until(`!app.question && document.activeElement.dataset.server === "3"`);
    await visitor.use("message");
    await visitor.until(`state.messages[app.selected?.message]`);
  });

  uses(["stage"], "a line across links cuts them", async () => {
    await visitor.openRun(led(), NOW);
    const [one, two, three] = await browser.until(`(() => {
      const boxes = [1, 2, 3].map((id) => document.querySelector(\`[data-server="\${id}"]\`)?.getBoundingClientRect());
      return boxes.every(Boolean) && boxes.map((box) => ({ x: box.x + box.width / 2, y: box.y + box.height / 2 }));
    })()`);
    const y = one.y + (two.y - one.y) * 0.5;
    await browser.drag({ x: three.x, y }, { x: two.x, y });
    visitor.used.add("stage");
    await visitor.until(`Object.keys(state.cut).sort().join() === "1>2,1>3,2>1,3>1"`);
  });

  uses(["keep"], "ends a comparison with one of the outcomes", async () => {
    for (const side of ["own", "other"]) {
      await visitor.openRun(led(), NOW);
      await visitor.see(`player.jump(find({ event: { type: "elected" } }))`);
      await browser.press("1");
      await visitor.use("act.crash");
      await visitor.until(`player.other && state.servers[1].status === "crashed"`);
      await visitor.use("keep", `[data-keep=${side}]`);
      const status = side === "own" ? "crashed" : "running";
      await visitor.until(`!player.other && state.servers[1].status === "${status}"`);
    }
  });

  const did = (/** @type {Action} */ action) => led([action]);
  const manual = { seed: 1, setup: { servers: [{}, {}, {}], manual: true }, until: 100_000 };
  /**
   * The actions on a server: what leads to the situation, and what is true after them.
   * @type {Record<string, { run?: Run, at?: number, server?: number, effect: string }>}
   */
  const actions = {
    "act.crash": { effect: `state.servers[2].status === "crashed" && !("commit" in state.servers[2])` },
    "act.restart": {
      run: did({ at: 100_000, do: "crash", server: 2 }),
      effect: `state.servers[2].status === "running"`,
    },
    "act.suspend": { effect: `state.servers[2].status === "suspended"` },
    "act.resume": {
      run: did({ at: 100_000, do: "suspend", server: 2 }),
      effect: `state.servers[2].status === "running"`,
    },
    "act.isolate": { effect: `Object.keys(state.cut).sort().join() === "1>2,2>1,2>3,3>2"` },
    "act.reconnect": {
      run: did({ at: 100_000, do: "partition", groups: [[1, 3], [2]] }),
      effect: `Object.keys(state.cut).length === 0`,
    },
    "act.completeWrite": {
      run: { ...manual, actions: [{ at: 20_000, do: "campaign", server: 2 }] },
      at: 50_000,
      effect: `find({ server: 2, event: { type: "durable" } }) > 0`,
    },
    "act.heartbeat": {
      run: scenes.find(({ id }) => id === "figure-8")?.run ?? led(),
      at: 210_000,
      server: 1,
      effect: `find({ server: 1, rule: "SL.2", event: { type: "sent" } }, player.step) > 0`,
    },
    "act.campaign": {
      effect: `find({ server: 2, event: { type: "electionStarted", term: 2 } }, player.step) > 0`,
    },
    "act.lateTimeout": { effect: `state.servers[2].timeout.until === player.time + 400_000` },
    "act.transfer": {
      effect: `find({ server: 2, event: { type: "elected" } }, find({ server: 2, event: { type: "transferTaken" } })) > 0`,
    },
    "act.slowDisk": { effect: `state.servers[2].disk.factor === 1000` },
    "act.normalDisk": {
      run: did({ at: 100_000, do: "slowDisk", server: 2, factor: 5 }),
      effect: `state.servers[2].disk.factor === undefined`,
    },
    "act.write": { effect: `state.requests[1]?.command.type === "write" && ${lastAction}.server === 2` },
    "act.read": { effect: `state.requests[1]?.command.type === "read" && ${lastAction}.server === 2` },
    "act.readStale": { effect: `state.requests[1]?.command.stale === true && ${lastAction}.server === 2` },
    "act.slowClock": { effect: `state.servers[2].clock === 0.1` },
    "act.fastClock": { effect: `state.servers[2].clock === 1.5` },
    "act.rightClock": {
      run: did({ at: 100_000, do: "setClock", server: 2, speed: 0.9 }),
      effect: `state.servers[2].clock === 1`,
    },
    "act.snapshot": { effect: `find({ server: 2, event: { type: "compacted", last: { index: 1 } } }) > 0` },
    "act.loseDisk": {
      effect: `state.servers[2].status === "crashed" && state.servers[2].disk.last.index === 0`,
    },
  };
  for (const [name, { run = led(), at = NOW, server = 2, effect }] of Object.entries(actions)) {
    uses([/** @type {Control} */ (name)], "changes the server", async () => {
      await visitor.openRun(run, at);
      assert.equal(await visitor.see(effect), false, "before");
      await visitor.use("server", `[data-server="${server}"]`);
      await visitor.use(/** @type {Control} */ (name));
      await visitor.until(effect);
      assert.equal(await visitor.see("player.current.event.refused"), undefined);
    });
  }

  const message = "state.messages[player.track.run.actions.at(-1).message]";
  const onMessages = {
    "act.hold": `!${message}.arrivesAt`,
    "act.release": `${message}.arrivesAt > player.time`,
    "act.drop": `find({ event: { type: "lost", reason: "dropped" } }, player.step) > 0`,
    "act.deliver": `steps[find({ event: { type: "delivered", message: ${lastAction}.message } })].at === player.time`,
    "act.duplicate": `Object.values(state.messages).filter(({ body }) => JSON.stringify(body) === JSON.stringify(${message}.body)).length === 2`,
  };
  for (const [name, then] of Object.entries(onMessages)) {
    uses([/** @type {Control} */ (name)], "changes a message on its way", async () => {
      await visitor.openRun(led(), 0);
      await visitor.see(
        `player.jump(find({ event: { type: "sent" } }, find({ event: { type: "elected" } })) + 1)`,
      );
      if (name === "act.release") {
        await browser.press("m");
        await visitor.use("act.hold");
        await visitor.until(`${lastAction}.do === "hold"`);
      }
      await browser.press("m");
      await visitor.use(/** @type {Control} */ (name));
      await visitor.until(`${lastAction}.do === "${name.slice(4)}" && ${then}`);
      assert.equal(await visitor.see("player.current.event.refused"), undefined);
    });
  }

  uses(["write", "read"], "the client's requests are answered", async () => {
    await visitor.openRun(led(), NOW);
    await visitor.choose("speed", "1");
    await visitor.see("(player.isHeld = false)");
    await visitor.use("write");
    await visitor.until(isAnswered(1));
    await visitor.until(`state.servers[1].data.x === "1" && state.servers[1].commit === 2`);
    await visitor.use("read");
    await visitor.until(`${isAnswered(2)}?.value === "1"`);
  });

  uses(["loseReply", "retry"], "a command is carried out once", async () => {
    await visitor.openRun(led([{ at: NOW, do: "increment", key: "x" }]), NOW);
    await visitor.use("loseReply");
    await visitor.until(
      `find({ event: { type: "lost", reason: "dropped" } }) > 0 && find({ event: { type: "answered" } }) < 0`,
    );
    await visitor.see(`(player.seek(400_000), player.hold())`);
    await visitor.use("retry");
    await visitor.until(`moments.stateAfter(player.track.moments, steps.length - 1).requests[1].tries === 2`);
    const answer = await visitor.until(`steps[find({ event: { type: "answered" } })]?.event`);
    assert.equal(answer.result.value, "1");
  });

  uses(["increment", "retryAsNew"], "a command with a new number is carried out again", async () => {
    await visitor.openRun(led([{ at: 100_000, do: "increment", key: "x" }]), NOW);
    await visitor.use("increment");
    await visitor.use("retryAsNew");
    await visitor.until(`state.requests[2]?.number === 3`);
    assert.equal(
      await visitor.see("moments.stateAfter(player.track.moments, steps.length - 1).servers[1].data.x"),
      "3",
    );
  });

  uses(
    ["client", "key", "value", "sendTo", "sendWrite", "sendIncrement", "sendRead", "sendStaleRead"],
    "any request to any server",
    async () => {
      await visitor.openRun(led(), NOW);
      const requests = {
        sendWrite: { do: "write", key: "k", value: "v" },
        sendIncrement: { do: "increment", key: "k" },
        sendRead: { do: "read", key: "k" },
        sendStaleRead: { do: "read", key: "k", stale: true },
      };
      for (const [name, action] of Object.entries(requests)) {
        const count = await visitor.see("run.actions.length");
        await visitor.use("client");
        await visitor.write("key", "k");
        await visitor.write("value", "v");
        await visitor.choose("sendTo", "2");
        await visitor.use(/** @type {Control} */ (name));
        const { at, ...sent } = await visitor.until(
          `run.actions.length > ${count} && !app.dialog && ${lastAction}`,
        );
        assert.deepEqual(sent, { ...action, server: 2 });
        await visitor.until(`Object.values(state.requests).at(-1).command.key === "k"`);
        await visitor.see(`(player.seek(player.time + 1000), player.hold())`);
      }
    },
  );

  uses(
    ["retryRequest", "retryForgetful"],
    "a repetition, and one that the servers do not recognize",
    async () => {
      for (const [name, value] of /** @type {[Control, string][]} */ ([
        ["retryRequest", "1"],
        ["retryForgetful", "2"],
      ])) {
        await visitor.openRun(
          led([
            { at: NOW, do: "increment", key: "x" },
            { at: NOW, do: "loseReply", request: 1 },
          ]),
          400_000,
        );
        await visitor.use("client");
        await visitor.use(name);
        const answer = await visitor.until(`steps[find({ event: { type: "answered" } })]?.event`);
        assert.equal(answer.result.value, value);
      }
    },
  );

  uses(
    [
      "cluster",
      "serverCount",
      "role",
      "option.preVote",
      "option.checkQuorum",
      "option.lease",
      "option.snapshots",
      "seed",
      "start",
    ],
    "a new cluster as the visitor wants it",
    async () => {
      await visitor.openRun(led(), NOW);
      await visitor.use("cluster");
      await visitor.use("serverCount", ":nth-of-type(9)");
      for (const [place, role] of ["learner", "witness", "spare"].entries()) {
        await visitor.choose("role", role, 6 + place);
      }
      for (const option of /** @type {Control[]} */ ([
        "option.preVote",
        "option.checkQuorum",
        "option.lease",
        "option.snapshots",
      ])) {
        await visitor.use(option);
      }
      await visitor.write("seed", "12");
      await visitor.use("start");
      const { seed, setup } = await visitor.until(
        `run.seed === 12 && Object.keys(state.servers).length === 9 && run`,
      );
      const voters = Array.from({ length: 6 }, () => ({}));
      assert.deepEqual(setup, {
        servers: [...voters, { role: "learner" }, { role: "witness" }, { role: "spare" }],
        preVote: true,
        checkQuorum: true,
        leaseDrift: 10,
        snapshotEvery: 5,
      });
      assert.deepEqual(await visitor.see("state.servers[1].membership"), {
        voters: [1, 2, 3, 4, 5, 6, 8],
        learners: [7],
        witnesses: [8],
      });
      assert.equal(seed, 12);
    },
  );

  uses(["drawnSeed", "open"], "the random run of a seed, as the simulator draws it", async () => {
    await visitor.openRun(led(), NOW);
    await visitor.use("cluster");
    await visitor.write("drawnSeed", "5");
    // Drawing the page again must keep what was typed.
    await visitor.see("app.changed()");
    await visitor.use("open");
    await visitor.until(`run.seed === 5 && !app.dialog`);
    const { servers, end } = await visitor.see(
      `(player.seek(run.until), { servers: player.state.servers, end: run.until })`,
    );
    assert.ok(end > 0);
    compare(simulate("5"), servers);
  });

  uses(
    ["recordingFile", "toFailure", "fromBeginning"],
    "a recording can be watched, not changed",
    async () => {
      const folder = mkdtempSync(join(tmpdir(), "page-test-"));
      const file = join(folder, "run.json");
      record(failingSimulation(), file);
      await visitor.openRun(led(), NOW);
      await visitor.use("cluster");
      for (const missing of ["voters", "cut"]) {
        const damaged = join(folder, `without-${missing}.json`);
        writeFileSync(damaged, readFileSync(file, "utf8").replaceAll(`"${missing}"`, `"others"`));
        await visitor.see("app.set({ notice: undefined })");
        await visitor.choosesFile("recordingFile", damaged);
        await visitor.until(`app.notice && !player.track.recording`);
      }
      await visitor.choosesFile("recordingFile", file);
      await visitor.until(`player.current?.event.type === "broken" && !app.dialog`);
      const { property } = await visitor.see("player.track.recording.failure");
      assert.ok(await visitor.see(`state.broken[${JSON.stringify(property)}]`));
      // Nothing on the page acts, and neither do the keys.
      await browser.press("1");
      await visitor.until(`document.querySelector(".menu")`);
      const acting = "act. write read membership network rules restoreRule timeout".split(" ");
      const selector = acting.map((name) => `[data-control^="${name}"]`).join();
      assert.equal(
        await browser.evaluate(`document.querySelectorAll(${JSON.stringify(selector)}).length`),
        0,
      );
      await browser.press("c");
      await browser.press("Escape");
      const { steps, from } = await visitor.see("({ steps: steps.length, from: player.begin })");
      await visitor.use("fromBeginning");
      await visitor.until(`player.isPlaying && player.time > ${from} && player.step < ${steps - 1}`);
      await visitor.use("toFailure");
      await visitor.until(`!player.isPlaying && player.step === ${steps - 1} && steps.length === ${steps}`);
      rmSync(folder, { recursive: true });
    },
  );

  uses(
    ["membership", "change", "changeMembership", "addServer"],
    "the members change while the cluster runs",
    async () => {
      await visitor.openRun(led([], { servers: [{}, {}, {}, { role: "learner" }, { role: "spare" }] }), NOW);
      /** @type {[number, string, string][]} */
      const changes = [
        [4, "promote", "voters.includes(4)"],
        [3, "demote", "learners?.includes(3)"],
        [3, "remove", "learners === undefined"],
        [3, "addVoter", "voters.includes(3)"],
        [5, "addWitness", "witnesses?.includes(5)"],
      ];
      for (const [server, change, then] of changes) {
        await visitor.use("membership");
        await visitor.choose("change", change, server - 1);
        await visitor.use("changeMembership");
        // Until the change is complete.
        await visitor.until(`${lastAction}.changes?.[0].change === "${change}" && steps.length`);
        await visitor.see(`(player.seek(player.time + 250_000), player.hold())`);
        await visitor.until(`state.servers[1].membership.${then} && !state.servers[1].membership.outgoing`);
      }
      await visitor.use("membership");
      await visitor.use("addServer");
      await visitor.until(`state.servers[6]`);
      await visitor.use("changeMembership");
      await visitor.until(`find({ event: { type: "membershipInForce" } }, player.step) > 0`);
      await visitor.see(`(player.seek(player.time + 250_000), player.hold())`);
      await visitor.until(`state.servers[1].membership.learners.includes(6) && state.servers[6].log[1]`);
    },
  );

  uses(["network", "link", "inside", "separate", "healAll"], "cut and repair links", async () => {
    await visitor.openRun(led(), NOW);
    await visitor.use("network");
    await visitor.use("link");
    await visitor.until(`Object.keys(state.cut).join() === "1>2"`);
    await visitor.use("link");
    await visitor.until(`Object.keys(state.cut).length === 0`);
    await visitor.use("inside", `[value="2"]`);
    await visitor.use("separate");
    await visitor.until(`Object.keys(state.cut).sort().join() === "1>2,2>1,2>3,3>2"`);
    await visitor.use("network");
    await visitor.use("healAll");
    await visitor.until(`Object.keys(state.cut).length === 0`);
  });

  uses(["rules", "switchOff", "restoreRule", "restoreRules"], "rules are switched off and on", async () => {
    await visitor.openRun(led(), NOW);
    for (const restore of /** @type {const} */ (["restoreRule", "restoreRules"])) {
      await visitor.use("rules");
      await visitor.use("switchOff", `[data-mutation="VotesTwice"]`);
      await visitor.until(`state.mutation === "VotesTwice" && !app.dialog`);
      if (restore === "restoreRules") await visitor.use("rules");
      await visitor.use(restore);
      await visitor.until(`!state.mutation && !app.dialog`);
    }
  });

  uses(
    ["findShortest", "watchIt", "withRule", "property"],
    "a run that loses data without a rule",
    async () => {
      await visitor.openRun(led(), NOW);
      await visitor.use("rules");
      await visitor.use("findShortest", `[data-mutation="VotesTwice"]`);
      const property = await visitor.until(`app.finding?.property`);
      await visitor.choose("speed", "1");
      await visitor.use("watchIt");
      await visitor.until(`state.broken.${property} && !player.isPlaying`);
      await visitor.use("property", `[data-property="${property}"]`);
      await visitor.until(`steps[app.question?.thing.step]?.event.breach?.property === "${property}"`);
      await browser.press("Escape");
      await visitor.use("withRule");
      const kept = await visitor.until(
        `player.other && moments.stateAfter(player.other.moments, player.other.moments.steps.length - 1)`,
      );
      assert.deepEqual(kept.broken, {});
      await visitor.openRun(led(), NOW);
      await visitor.use("property");
      await visitor.until(`app.notice`);
    },
  );

  uses(["closeNotice"], "closes a message of the page", async () => {
    await visitor.open("#no-such-scene");
    await visitor.until("app.notice");
    await visitor.use("closeNotice");
    await visitor.until("!app.notice");
  });

  uses(
    ["copy", "copyText", "copyLink", "copyCommand", "copyTest", "copyEmbed"],
    "copy this moment",
    async () => {
      const permissions = ["clipboardReadWrite", "clipboardSanitizedWrite"];
      await browser.send("Browser.grantPermissions", { permissions });
      await visitor.openRun(led([{ at: 100_000, do: "write", key: "x", value: "7" }]), NOW);
      const { servers, step } = await visitor.see("({ servers: state.servers, step: player.step })");
      await visitor.use("copy");
      await browser.until(`[...document.querySelectorAll("textarea")].every((it) => it.value.length > 5)`);
      /** @type {Record<string, string>} */
      const copies = {};
      for (const name of /** @type {const} */ (["copyLink", "copyCommand", "copyTest", "copyEmbed"])) {
        await visitor.use(name);
        copies[name] = await browser.until(`(async () => {
        const text = document.querySelector("[data-control=${name}]").closest("section").querySelector("textarea").value;
        return (await navigator.clipboard.readText()) === text && text;
      })()`);
      }
      await visitor.use("copyText");
      const command = /^driftless sim --run ([\w-]+)$/.exec(copies.copyCommand ?? "")?.[1] ?? "";
      compare(simulate(command), servers);
      assert.match(copies.copyTest ?? "", /^> \{"seed":7,.*"until":200000\}$/m);
      assert.match(copies.copyTest ?? "", /^ {2}S1 leader, term 1, vote S1, commit 2/m);
      await visitor.open(new URL(copies.copyLink ?? "").hash);
      await visitor.until(`player.step === ${step} && player.time === ${NOW}`);
      const frame = new URL(/src="([^"]+)"/.exec(copies.copyEmbed ?? "")?.[1] ?? "");
      assert.equal(frame.search, "?embed");
      for (const link of [copies.copyLink ?? "", frame.href])
        assert.ok(link.startsWith(visitor.address), link);
    },
  );

  uses(["keys", "close"], "list the keys", async () => {
    await visitor.open("#write");
    await visitor.use("keys");
    assert.equal(await browser.until(`document.querySelectorAll("kbd").length`), shortcuts.length);
    await visitor.use("close");
    await visitor.until(`!app.dialog && document.activeElement.dataset.control === "keys"`);
  });

  /** What each key does. @type {Record<string, () => Promise<void>>} */
  const keys = {
    Space: async () => {
      await browser.press(" ");
      await visitor.until("player.isPlaying");
      await browser.press(" ");
      await visitor.until("!player.isPlaying");
    },
    "→": async () => {
      const step = await visitor.see("(player.jump(0), player.step)");
      await browser.press("ArrowRight");
      await visitor.until(`!player.isPlaying && player.step > ${step}`);
    },
    "←": async () => {
      const step = await visitor.see("player.step");
      await browser.press("ArrowLeft");
      await visitor.until(`player.step < ${step}`);
    },
    "Shift →  Shift ←": async () => {
      await browser.press("Shift+ArrowRight");
      await visitor.until(`player.time === ${NOW + 10_000}`);
      await browser.press("Shift+ArrowLeft");
      await visitor.until(`player.time === ${NOW}`);
    },
    Home: async () => {
      await browser.press("Home");
      await visitor.until("player.step === -1 && player.time === 0");
    },
    "1 … 9": async () => {
      await browser.press("3");
      await visitor.until("app.selected?.server === 3");
    },
    C: async () => {
      for (const status of ["crashed", "running"]) {
        await browser.press("2");
        await browser.press("c");
        await visitor.until(`state.servers[2].status === "${status}"`);
      }
    },
    S: async () => {
      for (const status of ["suspended", "running"]) {
        await browser.press("2");
        await browser.press("s");
        await visitor.until(`state.servers[2].status === "${status}"`);
      }
    },
    M: async () => {
      await visitor.see(`player.jump(find({ event: { type: "sent" } }))`);
      await browser.press("m");
      await visitor.until("state.messages[app.selected?.message]");
    },
    W: async () => {
      await browser.press("w");
      await visitor.until(`app.question?.thing.type === "step"`);
    },
    V: async () => {
      await browser.press("v");
      await visitor.until(`app.view === "lanes"`);
    },
    N: async () => {
      const before = await visitor.see("app.showsAll");
      await browser.press("n");
      await visitor.until(`app.showsAll === ${!before}`);
      await browser.press("n");
    },
    Esc: async () => {
      await browser.press("w");
      await visitor.until("app.question");
      await browser.press("Escape");
      await visitor.until("!app.question");
    },
    "?": async () => {
      await browser.press("?");
      await visitor.until(`app.dialog === "keys"`);
      await browser.press("Escape");
    },
  };
  for (const { label } of shortcuts) {
    test(`key ${label}`, async () => {
      await visitor.openRun(led(), NOW);
      await (keys[label] ?? assert.fail("this key has no test"))();
      assert.deepEqual(browser.errors, []);
    });
  }

  uses(
    ["embedded"],
    "a scene in another page has no controls, and goes on by itself or after a press",
    async () => {
      await visitor.load("?embed#catch-up");
      assert.equal(await browser.evaluate(`document.querySelectorAll("button, a, select").length`), 0);
      await visitor.until("player.isPlaying");
      await visitor.use("embedded");
      await visitor.until("!player.isPlaying && player.isHeld");
      await visitor.use("embedded");
      await visitor.until("player.isPlaying");
    },
  );

  test("every control has a test", () => {
    assert.deepEqual(
      controls.filter((name) => !tested.has(name)),
      [],
    );
  });
});
