// The libraries of Node, for libraries.py: `node clients.js CHECK PORT...`.

import assert from "node:assert/strict";
import { once } from "node:events";
import { setTimeout as sleep } from "node:timers/promises";
import Bottleneck from "bottleneck";
import Redis from "ioredis";
import { createSentinel } from "redis";

const [check, ...ports] = process.argv.slice(2);
const members = ports.map((port) => ({ host: "127.0.0.1", port: Number(port) }));

// One limiter on each member. Together, they run two jobs at a time.
async function bottleneck() {
  let [running, most] = [0, 0];
  const job = async () => {
    most = Math.max(most, ++running);
    await sleep(100);
    running--;
  };
  // After a delay of a second, Bottleneck dates a client back to 1970, so that it expires. It cannot register that
  // client again, because it does not expect the prefix `ERR`, which Redis adds too.
  const options = { id: "jobs", maxConcurrent: 2, datastore: "ioredis", Redis, clientTimeout: 2 * Date.now() };
  const limiters = members.map((clientOptions) => new Bottleneck({ ...options, clientOptions }));
  await Promise.all(limiters.map((limiter) => limiter.ready()));
  await Promise.all(limiters.flatMap((limiter) => [1, 2, 3, 4].map(() => limiter.schedule(job))));
  assert.ok(most >= 1 && most <= 2, `${most} jobs at a time`);
}

// Writes once before the leader is suspended, and once after it. A write to that leader never ends.
async function survive(client) {
  client.on("error", () => {});
  await client.set("before", "1");
  console.log("connected");
  await once(process.stdin, "data");
  const write = () => client.set("after", "1").catch(() => sleep(500));
  while (!(await Promise.race([write(), sleep(500)]))) {}
}

const checks = {
  bottleneck,
  ioredis: () => survive(new Redis({ name: "mymaster", sentinels: members, failoverDetector: true })),
  "node-redis": async () => survive(await createSentinel({ name: "mymaster", sentinelRootNodes: members }).connect()),
};
await checks[check]();
process.exit();
