/** A visitor of the page: uses its controls as a person does, and knows the state behind them. */

import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { Browser, findChromium } from "./browser.js";
import { serve, startEngine } from "./engine.js";

/** @typedef {import("../src/controls.js").Control} Control */
/** @typedef {import("../src/engine.js").Run} Run */

/** Elements that react, but have no name in `controls.ts`. */
const UNNAMED = `[...document.querySelectorAll("#page *")].filter((it) =>
  (it.matches("a, button, select, input, textarea, [tabindex='0']") ||
    it.onclick || it.onpointerdown || it.onchange) &&
  !it.matches("[data-control], dialog")
).map((it) => it.outerHTML.slice(0, 150))`;

const chromium = findChromium();
const engine = chromium ? await startEngine() : undefined;
const missing = chromium ? "`driftless` is not built" : "Chromium is not installed";

/** Why the page cannot be tested here, or false. */
export const skip = engine ? false : `${missing}, so the page is NOT tested`;
if (skip) console.error(`SKIPPED: ${skip}`);

export class Visitor {
  browser = /** @type {Browser} */ (chromium && engine && new Browser(chromium));
  address = engine?.address ?? "";
  /** The controls that were used. @type {Set<string>} */
  used = new Set();

  async end() {
    await this.browser.close();
    engine?.stop();
  }

  /** Loads the page with this link. @param {string} link */
  async load(link) {
    this.browser.errors = [];
    await this.browser.open(new URL(link, this.address).href);
  }

  /**
   * Opens a link in the page that is loaded already. Time stands still, also after actions.
   * @param {string} link
   */
  async open(link) {
    this.browser.errors = [];
    await this.see(
      `(await app.openLink(${JSON.stringify(link)}), app.set({ view: "stage" }), player.hold(), document.activeElement.blur())`,
    );
    await this.until(`document.querySelector("dialog, .menu, .answer") === null`);
  }

  /** Opens a link as a new visitor would find it. @param {string} link */
  async visit(link) {
    await this.open(link);
    await this.see(
      "(player.isHeld = false, player.speed = 'auto', app.set({ showsAll: false }), scrollTo(0, 0))",
    );
  }

  /** Opens a run at a time. @param {Run} run @param {number} at */
  async openRun(run, at) {
    await this.open(`#?at=${at}&run=${Buffer.from(JSON.stringify(run)).toString("base64url")}`);
  }

  /** Presses a control. `which` is the rest of its selector. @param {Control} control @param {string} which */
  async use(control, which = "") {
    assert.deepEqual(await this.browser.evaluate(UNNAMED), [], "without a name in controls.ts");
    await this.browser.click(`[data-control="${control}"]${which}:not(main > .tools *)`);
    this.used.add(control);
  }

  /** Chooses a value of the list at this place. @param {Control} control @param {string} value @param {number} place */
  async choose(control, value, place = 0) {
    const selector = JSON.stringify(`select[data-control="${control}"]`);
    await this.browser.until(`(() => {
      const list = document.querySelectorAll(${selector})[${place}];
      if (!list) return false;
      list.value = ${JSON.stringify(value)};
      list.dispatchEvent(new Event("change"));
      return list.value === ${JSON.stringify(value)};
    })()`);
    this.used.add(control);
  }

  /** Chooses a file. @param {Control} control @param {string} file */
  async choosesFile(control, file) {
    const selector = `[data-control="${control}"]`;
    await this.browser.until(`document.querySelector(${JSON.stringify(selector)}) !== null`);
    const { root } = await this.browser.send("DOM.getDocument");
    const { nodeId } = await this.browser.send("DOM.querySelector", { nodeId: root.nodeId, selector });
    await this.browser.send("DOM.setFileInputFiles", { nodeId, files: [file] });
    this.used.add(control);
  }

  /** Writes into a field. @param {Control} control @param {string} text */
  async write(control, text) {
    await this.use(control);
    await this.browser.type(text);
  }

  /**
   * A value from the page's own state. The expression can use `app`, `player`, the `state` after the current
   * step, all `steps` of the run, and `find(pattern)` for one of them.
   * @param {string} expression @returns {Promise<any>}
   */
  async see(expression) {
    const value = await this.browser.evaluate(inPage(expression));
    await this.browser.drawn();
    return value;
  }

  /** Waits until this is true and the page shows it. @param {string} expression @returns {Promise<any>} */
  async until(expression) {
    const value = await this.browser.until(inPage(expression));
    await this.browser.drawn();
    return value;
  }
}

/** @param {string} expression */
function inPage(expression) {
  return `(async () => {
    const [{ app }, engine, moments] = await Promise.all([import("./main.js"), import("./engine.js"), import("./moments.js")]);
    const { player } = app;
    const { state, track: { run, moments: { steps } } } = player;
    const find = (pattern, from) => moments.find(player.track.moments, pattern, from);
    return (${expression});
  })()`;
}

/** Options of a simulation that fails, because a restarted server has forgotten its vote. */
export function failingSimulation() {
  for (let seed = 0; seed < 20; seed++) {
    const options = ["sim", "--seed", String(seed), "--mutation", "ForgetVote"];
    try {
      execFileSync(engine?.binary ?? "", options, { stdio: "ignore" });
    } catch {
      return options;
    }
  }
  throw new Error("no seed detects the mutation");
}

/** Records a simulation that fails. @param {string[]} options @param {string} file */
export function record(options, file) {
  try {
    execFileSync(engine?.binary ?? "", [...options, "--record", file], { stdio: "ignore" });
  } catch {
    // Exit status 1: the run violates a property.
  }
}

/** Serves the page with the recording of a simulation. @param {string[]} options */
export function watch(options) {
  return serve(engine?.binary ?? "", [...options, "--watch"]);
}

/** The lines about the servers in the output of `driftless sim --run`. @param {string} run @returns {string[]} */
export function simulate(run) {
  let output = "";
  try {
    output = execFileSync(engine?.binary ?? "", ["sim", "--run", run], {
      encoding: "utf8",
      maxBuffer: 1 << 28,
    });
  } catch (error) {
    // Exit status 1: a safety property was violated.
    output = /** @type {{ stdout: string }} */ (error).stdout;
  }
  return output.split("\n").filter((line) => /^S\d /.test(line));
}

/** Compares the page's state with that of the simulator. @param {string[]} lines @param {Record<string, any>} servers */
export function compare(lines, servers) {
  const shown = Object.entries(servers).map(([id, { status, role, term, vote, commit }]) => {
    const place = status === "crashed" ? "crashed" : role;
    const known = status === "crashed" ? "" : `, commit ${commit}`;
    return `S${id} ${place}, term ${term}, ${vote ? `vote S${vote}` : "no vote"}${known}`;
  });
  assert.ok(shown.length > 0);
  assert.deepEqual(
    lines.map((line, at) => line.slice(0, shown[at]?.length)),
    shown,
  );
}
