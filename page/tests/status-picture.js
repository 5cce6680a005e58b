/** Writes the manual's picture of a member's page: a real cluster under load, whose leader is killed twice. */

import { writeFileSync } from "node:fs";
import { setTimeout as sleep } from "node:timers/promises";
import { Browser, findChromium } from "./browser.js";
import { Cluster } from "./members.js";

const cluster = new Cluster();
await cluster.create(["n1", "n2", "n3"]);
const urls = cluster.members.map(({ client }) => client);
await cluster.call("kv/range", { key: "AA==" });

async function killLeader() {
  const report = await (await fetch(`${urls[0]}/status`)).json();
  const at = report.members.findIndex((/** @type {any} */ member) => member.facts?.role === "leader");
  await cluster.kill(at);
  return at;
}

let isDone = false;
/** @param {string} prefix @param {string} call @param {number} pause */
async function client(prefix, call, pause) {
  for (let count = 0; !isDone; count++) {
    const body = JSON.stringify({ key: btoa(`${prefix}${count % 100}`) });
    await fetch(`${urls[count % 3]}/v3/kv/${call}`, { method: "POST", body }).then(
      (it) => it.text(),
      () => {},
    );
    await sleep(pause * (1.5 + Math.sin(Date.now() / 25_000)));
  }
}
const clients = [client("jobs/", "put", 10), client("config/", "range", 10), client("locks/", "put", 100)];

await sleep(130_000);
const first = await killLeader();
await sleep(2000);
cluster.start(first);
await sleep(100_000);
const second = await killLeader();
await sleep(50_000);

const browser = new Browser(String(findChromium()));
await browser.start();
await browser.resize(1366, 860);
await browser.open(urls[(second + 1) % 3], ".members");
writeFileSync(new URL("../../docs/images/status.png", import.meta.url), await browser.picture());
isDone = true;
await Promise.all([...clients, browser.close(), cluster.end()]);
