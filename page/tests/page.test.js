/** Opens links to moments, and compares the page's state with the simulator's. */

import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { after, before, describe, test } from "node:test";
import { fileURLToPath } from "node:url";
import { serveFiles } from "./engine.js";
import { compare, failingSimulation, simulate, skip, Visitor, watch } from "./visitor.js";

/** @param {string} file */
const read = (file) => JSON.parse(readFileSync(new URL(`../dist/${file}`, import.meta.url), "utf8"));

describe("the page", { skip }, () => {
  const visitor = new Visitor();
  const { browser } = visitor;
  const has = (/** @type {string} */ selector) =>
    `document.querySelector(${JSON.stringify(selector)}) !== null`;

  before(async () => {
    await browser.start();
    await visitor.load("");
  });
  after(() => visitor.end());

  // The opening has no terms and logs.
  for (const { id, run } of skip ? [] : read("scenes.json").slice(1)) {
    test(`scene ${id} shows the state of the simulator`, async () => {
      await visitor.open(`#${id}?at=${run.until}`);
      compare(simulate(encode(run)), await visitor.see("state.servers"));
      const rows = await visitor.see(`(app.set({ showsAll: true }), Object.values(state.servers).map(
        ({ term, vote, commit }) => [term, vote ? "S" + vote : "–", commit ?? "–"].join())
      )`);
      await browser.until(`[...document.querySelectorAll(".logs tbody tr")].map(
        (row) => [...row.querySelectorAll(".number")].slice(0, 3).map((cell) => cell.textContent).join()
      ).join(" ") === ${JSON.stringify(rows.join(" "))}`);
      await visitor.see("app.set({ showsAll: false })");
      assert.deepEqual(browser.errors, []);
    });
  }

  test("a link to a moment of the visitor's own run restores it", async () => {
    await visitor.load("#?seed=3");
    const step = await visitor.see(`(player.jump(player.track.history.stops[5]), player.step)`);
    const link = await browser.until(`location.hash.includes("step=${step}&") && location.hash`);
    const shown = `[".headline p", ".timeline .now", ".logs tbody"].map((it) => document.querySelector(it)?.textContent)`;
    const before = await browser.evaluate(shown);
    await visitor.load(link);
    assert.deepEqual(await browser.evaluate(shown), before);
  });

  test("a failing simulation is shown from its command, and plays up to the violation", async () => {
    const simulation = await watch(failingSimulation());
    await browser.open(simulation.address);
    await visitor.until(`player.track.recording && player.current.event.type === "broken"`);
    const { end, stop } = await visitor.see(
      "({ end: player.step, stop: player.track.history.stops.at(-3) })",
    );
    await visitor.choose("speed", "1");
    await visitor.see(`(player.jump(${stop}), player.play())`);
    await visitor.until(`player.step === ${end} && !player.isPlaying`);
    // The address restores the moment.
    await visitor.see(`player.jump(${stop})`);
    const link = await browser.until(`location.hash.includes("step=${stop}&") && location.href`);
    await browser.open(link);
    await visitor.until(`player.track.recording && player.step === ${stop}`);
    assert.deepEqual(browser.errors, []);
    simulation.stop();
    await visitor.load("");
  });

  test("damaged and hostile links open the first scene, with the reason", async () => {
    const long = { seed: 1, setup: { servers: [{}] }, actions: [], until: 1e12 };
    const links = ["#?run=%%%", "#?run=bnVsbA", `#?run=${encode(long)}`, "#?seed=99999999999", "#%E0%A4%A"];
    for (const link of links) {
      await visitor.open(link);
      await visitor.until(`app.notice && app.lesson.scene === app.scenes[0]`);
    }
    // Numbers that fit to no step, no time and no thing.
    for (const link of [
      "#write?step=1.5",
      "#write?step=1e9&at=-7",
      "#write?why=entry-9-9",
      "#write?why=step-0.5",
    ]) {
      await visitor.see(`app.openLink(${JSON.stringify(link)})`);
      await browser.until(has(".stage svg"));
      assert.deepEqual(browser.errors, [], link);
    }
  });

  test("what a visitor writes is text, not markup", async () => {
    const [key, value] = ["**k**", "<b>{server|a|b}</b>"];
    const actions = [
      { at: 0, do: "campaign", server: 1 },
      { at: 100_000, do: "write", key, value },
    ];
    await visitor.open(
      `#?at=100000&run=${encode({ seed: 1, setup: { servers: [{}] }, actions, until: 200_000 })}`,
    );
    await browser.until(
      `document.querySelector(".headline p").textContent.includes(${JSON.stringify(`${key} = ${value}`)})`,
    );
  });

  test("going back and acting differently shows both outcomes, also over time", async () => {
    await visitor.open("#leader-dies/3");
    await visitor.see("player.jump(player.milestones[1])");
    await browser.press("3");
    await visitor.use("act.crash");
    await visitor.until(`player.other && state.servers[3].status === "crashed"`);
    await browser.until(
      `${has(".book tr:nth-child(3).is-crashed")} && ${has(".other tr:nth-child(3):not(.is-crashed)")}`,
    );
    await browser.press("v");
    await browser.until(has(".lanes .outcome"));
    await browser.press("v");
  });

  test("with reduced motion, the next decision is shown at once", async () => {
    await browser.prefer({ "prefers-reduced-motion": "reduce" });
    await visitor.open("#timeouts");
    const next = await visitor.see("player.track.history.stops.find((stop) => stop > player.step)");
    // Without a frame in between.
    assert.equal(await visitor.see("(player.next(), player.step)"), next);
    assert.equal(
      await browser.evaluate(`getComputedStyle(document.querySelector(".disc")).transitionDuration`),
      "0s",
    );
    await browser.prefer({});
  });

  test("the page's own files without an engine say what to do", async () => {
    const files = await serveFiles(fileURLToPath(new URL("../dist", import.meta.url)));
    await browser.send("Page.navigate", { url: files.address });
    const message = await browser.until(`document.querySelector(".failure")?.textContent`);
    assert.match(message, /cargo xtask page --out DIR/);
    files.stop();
  });

  test("an answer closes when the moment changes", async () => {
    await visitor.load("#write/2");
    for (const move of ["app.next()", "player.back()", `app.act({ do: "crash", server: 3 })`]) {
      await visitor.see(`app.ask({ type: "server", server: 1 })`);
      await browser.until(has(".answer"));
      await visitor.see(move);
      await visitor.until(`(await pass(1000), !(${has(".answer")}))`);
    }
  });

  test("the address follows the time, and a shared link shows what its sender saw", async () => {
    await visitor.load("#write");
    await visitor.see("(app.set({ showsAll: true }), player.play())");
    await visitor.until(`(await pass(100), player.isPlaying && location.hash.includes("at="))`);
    await visitor.use("copy");
    await browser.until(`document.querySelectorAll("dialog textarea")[2]?.value.length > 100`);
    const link = await browser.evaluate(`document.querySelector("dialog textarea").value`);
    const seen = "[player.step, Math.round(player.time), app.showsAll]";
    const before = await visitor.see(seen);
    await browser.open("about:blank", "body");
    await browser.open(link);
    assert.deepEqual(await visitor.see(seen), before);
    await visitor.see("app.set({ showsAll: false })");
  });

  test("the recording of the README shows a fault, and the election after it", async () => {
    const simulation = await watch(["sim", "--seed", "7"]);
    await browser.open(simulation.address);
    const events = await visitor.see(`steps.map(({ event }) => event.kind ?? event.type).join()`);
    assert.match(events, /\bfault\b.*\belected\b/);
    const isCut = "(it) => it.offsetWidth > it.parentElement.clientWidth";
    assert.ok(!(await browser.evaluate(`[...document.querySelectorAll(".cell .command")].some(${isCut})`)));
    simulation.stop();
    await visitor.load("");
  });

  test("a link to a recording opens no other one", async () => {
    const simulation = await watch(failingSimulation());
    await browser.open(simulation.address);
    const link = await browser.until(`location.hash.includes("of=") && location.hash`);
    await visitor.see(`app.openLink(${JSON.stringify(link.replace("of=", "of=1"))})`);
    await visitor.until("app.notice && !player.track.recording");
    simulation.stop();
    await visitor.see(`app.act({ do: "crash", server: 1 })`);
    await visitor.until(`app.notice.includes("does not answer")`);
    await visitor.load("");
  });

  test("mistakes in a dialog are named above it", async () => {
    await visitor.load("#write");
    await visitor.use("cluster");
    await visitor.write("seed", "-1");
    assert.ok(await browser.evaluate(`document.querySelector("[name=seed]").validity.rangeUnderflow`));
    await visitor.choosesFile("recordingFile", fileURLToPath(import.meta.url));
    await browser.until(`document.querySelector("dialog .notice")?.textContent.includes("not a recording")`);
    await visitor.use("closeNotice");
  });

  test("the second click of a double click does not undo a task", async () => {
    await visitor.load("#write");
    await visitor.see("app.toMoment(app.lesson.milestones.length - 1)");
    await visitor.use("showMe");
    await visitor.until("app.hasActed");
    await browser.evaluate(`document.querySelectorAll(".task button").forEach(
      (it) => it.dispatchEvent(new MouseEvent("click", { detail: 2 })))`);
    assert.equal(await visitor.see("player.track.run.actions.filter((it) => app.isOwn(it)).length"), 1);
  });

  for (const [width, height] of [
    [360, 640],
    [1280, 800],
  ]) {
    test(`the keyboard reaches each control, and it is seen, at ${width} × ${height}`, async () => {
      await browser.resize(width, height);
      await visitor.load("#?seed=3");
      await visitor.see(`(player.hold(), await app.act({ do: "write", key: "balance", value: "1" }))`);
      await visitor.see(`app.ask({ type: "server", server: 1 })`);
      const reached = new Set();
      for (let presses = 0; presses < 150; presses++) {
        await browser.press("Tab");
        await browser.drawn();
        const { name, isSeen } = await browser.evaluate(`(() => {
          const element = document.activeElement;
          const { x, y, width, height } = element.getBoundingClientRect();
          const top = document.elementFromPoint(x + width / 2, y + height / 2);
          const cover = top?.closest("footer, .answer, .menu");
          return { name: element.dataset.control, isSeen: top !== null && (!cover || cover.contains(element)) };
        })()`);
        if (name === "home" && reached.has(name)) break;
        assert.ok(!name || isSeen, `${name} is hidden`);
        reached.add(name);
      }
      assert.ok(
        ["write", "client", "cluster", "server"].every((name) => reached.has(name)),
        [...reached].join(),
      );
      await browser.resize(1366, 768);
    });
  }

  test("the first scenes can be done with the keyboard alone, and are read aloud", async () => {
    await visitor.load("");
    const isFocused = (/** @type {string} */ selector) =>
      `document.activeElement.matches(${JSON.stringify(selector)})`;
    const tabTo = async (/** @type {string} */ selector) => {
      for (let presses = 0; presses < 12 && !(await browser.evaluate(isFocused(selector))); presses++) {
        await browser.press("Tab");
      }
      assert.ok(await browser.evaluate(isFocused(selector)), `${selector} cannot be reached`);
    };
    const spoken = `document.querySelector("[aria-live]").textContent`;
    await browser.press("Tab");
    await browser.press("Tab");
    for (const control of ["continue", "continue", "continue", "nextScene"]) {
      await browser.until(isFocused(`[data-control="${control}"]`));
      await browser.until(`${spoken}.includes(document.querySelector(".told").textContent)`);
      await browser.press("Enter");
      await browser.pass(10_000);
    }
    await browser.until(isFocused(".task"));
    await tabTo(`[data-server="2"]`);
    await browser.press("Enter");
    await browser.until(isFocused(`[data-control="act.crash"]`));
    await browser.press("Enter");
    await visitor.until(`state.servers[2].status === "crashed" && !player.isPlaying`);
    assert.match(await browser.evaluate(spoken), /Server 2 crashes.*Press Read x/);
    await tabTo("[data-control=read]");
    await browser.press("Enter");
    await visitor.until(`(await pass(1000), ${has(".task.is-solved")})`);
  });
});

/** As in `engine.ts`. @param {object} run */
function encode(run) {
  return Buffer.from(JSON.stringify(run)).toString("base64url");
}
