/** A cluster of real members, for the page at their `/`. */

import { spawn } from "node:child_process";
import { once } from "node:events";
import { mkdtempSync, rmSync } from "node:fs";
import { createServer } from "node:net";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { binary } from "./engine.js";

/**
 * Below the ports that the system assigns, so that the port of a killed member stays free. Above 10080,
 * the last port that browsers refuse.
 */
let nextPort = 11_000 + Math.floor(Math.random() * 10_000);

/** @returns {Promise<string>} */
async function freeUrl() {
  const port = nextPort++;
  const server = createServer().listen(port, "127.0.0.1");
  if (!(await once(server, "listening").catch(() => false))) return freeUrl();
  await once(server.close(), "close");
  return `http://127.0.0.1:${port}`;
}

export class Cluster {
  /** @type {{ name: string, client: string, peer: string, metrics: string }[]} */
  members = [];
  /** @type {Map<number, import("node:child_process").ChildProcess>} */
  #processes = new Map();
  #folder = mkdtempSync(join(tmpdir(), "page-members-"));

  /** @param {string[]} names */
  async create(names) {
    for (const name of names) {
      this.members.push({ name, client: await freeUrl(), peer: await freeUrl(), metrics: await freeUrl() });
    }
    for (const at of names.keys()) this.start(at);
  }

  /** @param {number} at */
  start(at) {
    const { name, client, peer, metrics } = this.members[at];
    const options = {
      name,
      "data-dir": join(this.#folder, String(at)),
      "listen-client-urls": client,
      "advertise-client-urls": client,
      "listen-peer-urls": peer,
      "initial-advertise-peer-urls": peer,
      "listen-metrics-urls": metrics,
      "initial-cluster": this.members.map(({ name, peer }) => `${name}=${peer}`).join(),
      "bcrypt-cost": 4,
      "log-level": "error",
    };
    const args = Object.entries(options).map(([option, value]) => `--${option}=${value}`);
    this.#processes.set(
      at,
      spawn(String(binary), ["serve", ...args], { stdio: ["ignore", "ignore", "inherit"] }),
    );
  }

  /** @param {number} at */
  async kill(at) {
    const process = this.#processes.get(at);
    this.#processes.delete(at);
    if (process?.kill("SIGKILL")) await once(process, "exit");
  }

  /** @param {number} at @param {"SIGSTOP" | "SIGCONT"} signal */
  signal(at, signal) {
    this.#processes.get(at)?.kill(signal);
  }

  /**
   * Calls the gateway of the first member until the call succeeds, or its error matches `isDone`.
   * @param {string} path @param {object} request @param {RegExp} [isDone]
   */
  async call(path, request, isDone) {
    let text = "";
    for (const end = Date.now() + 60_000; Date.now() < end; await sleep(50)) {
      const options = { method: "POST", body: JSON.stringify(request) };
      const response = await fetch(`${this.members[0].client}/v3/${path}`, options).catch(() => undefined);
      text = (await response?.text()) ?? "no answer";
      if (response?.ok || isDone?.test(text)) return;
    }
    throw new Error(`${path}: ${text}`);
  }

  async end() {
    for (const at of this.members.keys()) await this.kill(at);
    rmSync(this.#folder, { recursive: true, force: true });
  }
}
