/** The main path through each page, in a second browser. The other tests use Chromium. */

import assert from "node:assert/strict";
import { after, before, describe, test } from "node:test";
import { findProgram } from "./browser.js";
import { binary, startEngine } from "./engine.js";
import { Firefox } from "./firefox.js";
import { Cluster } from "./members.js";

const program = findProgram(["firefox-esr", "firefox"]);
const skip = program && binary ? false : "the second browser needs Firefox and a built `driftless`";
if (skip) console.error(`SKIPPED: ${skip}`);

const FITS = "document.documentElement.scrollWidth <= innerWidth";
/** @param {string} selector */
const text = (selector) => `document.querySelector(${JSON.stringify(selector)})?.textContent`;

describe("in Firefox", { skip }, () => {
  /** @type {Firefox} */
  let browser;

  before(async () => {
    browser = new Firefox(String(program));
    await browser.start();
  });
  after(() => browser.close());

  test("the lesson steps through a scene, and its link restores the moment", async (context) => {
    const engine = await startEngine();
    context.after(() => engine?.stop());
    await browser.open(`${engine?.address}#write/2`);
    const first = await browser.until(text(".timeline .now"));
    await browser.until(`document.querySelector(".stage svg, .lanes svg") !== null`);

    const link = await browser.evaluate("location.href");
    await browser.click(`[data-control="next"]`);
    await browser.until(`${text(".timeline .now")} !== ${JSON.stringify(first)}`);
    assert.ok(await browser.evaluate(FITS));

    await browser.open(link);
    await browser.until(`${text(".timeline .now")} === ${JSON.stringify(first)}`);
  });

  test("the dashboard shows the members, and the loss of one", async (context) => {
    const cluster = new Cluster();
    context.after(() => cluster.end());
    await cluster.create(["a", "b", "c"]);
    await cluster.call("kv/put", { key: "aw==" });
    await browser.open(cluster.members[0].client);
    await browser.until(`document.querySelectorAll(".members tbody small").length === 3`);

    await cluster.kill(2);
    await browser.until(`document.body.textContent.includes("c is down")`);
    assert.ok(await browser.evaluate(FITS));
  });
});
