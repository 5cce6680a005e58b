/** `npm run pictures` writes the pictures of the manual, from moments of the scenes. */

import { writeFileSync } from "node:fs";
import { Visitor } from "./visitor.js";

/** @type {Record<string, string>} */
const moments = {
  copies: "copies/4",
  "split-vote": "split-vote/3",
  write: "write/3",
  "catch-up": "catch-up/4",
  "isolated-leader": "isolated-leader/3",
  "conflicting-logs": "conflicting-logs/1",
  "figure-8": "figure-8/2",
  "joint-consensus": "joint-consensus/1",
};

const visitor = new Visitor();
const { browser } = visitor;

/** @param {string} name @param {Buffer} picture */
function save(name, picture) {
  writeFileSync(new URL(`../../docs/images/${name}.png`, import.meta.url), picture);
}

await browser.start();
await visitor.load("");
for (const scheme of ["dark", "light"]) {
  await browser.prefer({ "prefers-color-scheme": scheme });
  await visitor.visit("#isolated-leader/3");
  save(scheme === "dark" ? "play-dark" : "play", await browser.picture());
}
// The stage and the logs, without the text.
await browser.resize(600, 560);
await visitor.load("?embed");
await browser.evaluate(`document.styleSheets[0].insertRule(".headline { display: none !important }")`);
for (const [name, moment] of Object.entries(moments)) {
  await visitor.open(`#${moment}`);
  const height = await visitor.see(`Object.keys(state.servers).length > 3 ? 440 : 340`);
  await browser.resize(
    600,
    height + (await browser.evaluate(`document.querySelector(".logs")?.offsetHeight ?? 0`)),
  );
  await browser.drawn();
  await browser.settled();
  save(name, await browser.picture());
}
await visitor.end();
