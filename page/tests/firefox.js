/** A real Firefox, driven through a socket with its Marionette protocol. */

import { spawn } from "node:child_process";
import { once } from "node:events";
import { existsSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { connect } from "node:net";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";

/** The port is any free one. The proxy does not exist, so Firefox reaches only this machine. */
const PREFERENCES = `user_pref("marionette.port", 0);
user_pref("network.proxy.type", 1);
user_pref("network.proxy.socks", "127.0.0.1");
user_pref("network.proxy.socks_port", 1);`;

export class Firefox {
  /** @type {Map<number, (error: any, result: any) => void>} */
  #waiting = new Map();
  #last = 0;
  #received = Buffer.alloc(0);
  #profile = mkdtempSync(join(tmpdir(), "page-firefox-"));
  /** @type {import("node:net").Socket | undefined} */
  #socket;

  /** @param {string} path */
  constructor(path) {
    writeFileSync(join(this.#profile, "user.js"), PREFERENCES);
    const args = ["--headless", "--marionette", "--no-remote", "--profile", this.#profile];
    this.process = spawn(path, args, { stdio: "ignore", env: { ...process.env, HOME: this.#profile } });
  }

  async start() {
    const file = join(this.#profile, "MarionetteActivePort");
    const port = await eventually("Firefox listens", () => existsSync(file) && Number(readFileSync(file)));
    this.#socket = connect(port, "127.0.0.1").on("data", (part) => this.#receive(Buffer.from(part)));
    await once(this.#socket, "data");
    await this.send("WebDriver:NewSession");
  }

  /** Each message is its length in bytes, a colon, and JSON. @param {Buffer} part */
  #receive(part) {
    this.#received = Buffer.concat([this.#received, part]);
    for (let start = this.#received.indexOf(":") + 1; start > 0; start = this.#received.indexOf(":") + 1) {
      const end = start + Number(this.#received.toString("utf8", 0, start - 1));
      if (this.#received.length < end) return;
      const message = JSON.parse(this.#received.toString("utf8", start, end));
      this.#received = this.#received.subarray(end);
      if (Array.isArray(message)) this.#waiting.get(message[1])?.(message[2], message[3]);
    }
  }

  /** @param {string} command @param {object} parameters @returns {Promise<any>} */
  send(command, parameters = {}) {
    const id = ++this.#last;
    const text = JSON.stringify([0, id, command, parameters]);
    this.#socket?.write(`${Buffer.byteLength(text)}:${text}`);
    return new Promise((resolve, reject) => {
      this.#waiting.set(id, (error, result) => {
        if (error) reject(new Error(`${command}: ${error.message}`));
        else resolve(result?.value);
      });
    });
  }

  /** Loads an address, also if only its fragment differs. @param {string} url */
  async open(url) {
    await this.send("WebDriver:Navigate", { url: "about:blank" });
    await this.send("WebDriver:Navigate", { url });
  }

  /** @param {string} expression */
  evaluate(expression) {
    return this.send("WebDriver:ExecuteScript", { script: `return ${expression}`, args: [] });
  }

  /** Waits for a condition, and returns its value. @param {string} expression */
  until(expression) {
    return eventually(expression, () => this.evaluate(expression));
  }

  /** Clicks where a visitor would. Fails if another element covers this one. @param {string} selector */
  async click(selector) {
    const element = await this.until(`document.querySelector(${JSON.stringify(selector)})`);
    await this.send("WebDriver:ElementClick", { id: Object.values(element)[0] });
  }

  async close() {
    this.#socket?.destroy();
    if (this.process.kill()) await once(this.process, "exit");
    rmSync(this.#profile, { recursive: true, force: true, maxRetries: 5 });
  }
}

/** @param {string} what @param {() => any} condition */
async function eventually(what, condition) {
  for (const end = Date.now() + 60_000; Date.now() < end; await sleep(50)) {
    const value = await condition();
    if (value) return value;
  }
  throw new Error(`this did not become true: ${what}`);
}
