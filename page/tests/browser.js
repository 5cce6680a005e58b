/** A real Chromium, driven through its pipe with the DevTools protocol. */

import { spawn } from "node:child_process";
import { accessSync, constants, mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { delimiter, join } from "node:path";

/** The path of an installed Chromium, if there is one. */
export function findChromium() {
  return findProgram(["chromium", "chromium-browser", "google-chrome"]);
}

/** The path of the first installed program with one of these names. @param {string[]} names */
export function findProgram(names) {
  const folders = (process.env.PATH ?? "").split(delimiter);
  const candidates = folders.flatMap((folder) => names.map((name) => join(folder, name)));
  return candidates.find((path) => {
    try {
      accessSync(path, constants.X_OK);
      return true;
    } catch {
      return false;
    }
  });
}

/** Runs in the page. `pass(ms)` moves its clock and its animation frames on, without the wait. */
function installClock() {
  const [now, request] = [performance.now.bind(performance), requestAnimationFrame];
  let skew = 0;
  /** @type {FrameRequestCallback[]} */
  const waiting = [];
  const frame = () => {
    for (const callback of waiting.splice(0)) callback(performance.now());
  };
  performance.now = () => now() + skew;
  window.requestAnimationFrame = (callback) => (waiting.push(callback) === 1 ? request(frame) : 0);
  const pass = async (/** @type {number} */ time) => {
    for (let passed = 0; passed < time; passed += 100) {
      skew += 100;
      frame();
      await Promise.resolve();
    }
  };
  Object.assign(window, { pass });
}

export class Browser {
  /** Exceptions and errors of the page. */
  errors = /** @type {string[]} */ ([]);
  /** The addresses that the page has requested, after `Network.enable`. */
  requests = /** @type {string[]} */ ([]);
  /** @type {Map<number, (answer: any) => void>} */
  #waiting = new Map();
  #last = 0;
  #session = "";
  #profile = mkdtempSync(join(tmpdir(), "page-test-"));

  /** @param {string} path */
  constructor(path) {
    const flags = [
      "--headless=new",
      "--disable-gpu",
      "--hide-scrollbars",
      "--no-first-run",
      "--disable-sync",
    ];
    flags.push("--disable-background-networking", "--disable-component-update", "--disable-quic");
    // Chromium does not start as root otherwise.
    if (process.getuid?.() === 0) flags.push("--no-sandbox");
    const args = [...flags, "--remote-debugging-pipe", `--user-data-dir=${this.#profile}`, "about:blank"];
    this.process = spawn(path, args, { stdio: ["ignore", "ignore", "ignore", "pipe", "pipe"] });
    this.input = /** @type {import("node:stream").Writable} */ (this.process.stdio[3]);
    const output = /** @type {import("node:stream").Readable} */ (this.process.stdio[4]);
    let text = "";
    output.setEncoding("utf8").on("data", (part) => {
      const messages = (text + part).split("\0");
      text = messages.pop() ?? "";
      for (const message of messages) this.#receive(JSON.parse(message));
    });
  }

  async start() {
    const { targetInfos } = await this.send("Target.getTargets");
    const { targetId } = targetInfos.find((/** @type {any} */ target) => target.type === "page");
    this.#session = (await this.send("Target.attachToTarget", { targetId, flatten: true })).sessionId;
    await this.send("Runtime.enable");
    await this.send("Page.enable");
    await this.send("Page.addScriptToEvaluateOnNewDocument", { source: `(${installClock})()` });
    await this.resize(1366, 768);
  }

  /** @param {any} message */
  #receive(message) {
    if (message.id) this.#waiting.get(message.id)?.(message);
    if (message.method === "Network.requestWillBeSent") this.requests.push(message.params.request.url);
    if (message.method === "Runtime.exceptionThrown") {
      const { exception, text } = message.params.exceptionDetails;
      this.errors.push(exception?.description ?? text);
    }
  }

  /** @param {string} method @param {object} params @returns {Promise<any>} */
  send(method, params = {}) {
    const id = ++this.#last;
    this.input.write(
      `${JSON.stringify({ id, method, params, ...(this.#session && { sessionId: this.#session }) })}\0`,
    );
    return new Promise((resolve, reject) => {
      this.#waiting.set(id, ({ result, error }) => {
        this.#waiting.delete(id);
        if (error) reject(new Error(`${method}: ${error.message}`));
        else resolve(result);
      });
    });
  }

  /** Loads an address, also if only its fragment differs, and waits for an element. @param {string} url */
  async open(url, selector = ".stage svg, .lanes svg") {
    await this.send("Page.navigate", { url: "about:blank" });
    await this.send("Page.navigate", { url });
    await this.until(`document.querySelector(${JSON.stringify(selector)}) !== null`);
  }

  /** @param {string} expression @returns {Promise<any>} */
  async evaluate(expression) {
    const options = { expression, awaitPromise: true, returnByValue: true };
    const { result, exceptionDetails } = await this.send("Runtime.evaluate", options);
    if (exceptionDetails) throw new Error(exceptionDetails.exception?.description ?? exceptionDetails.text);
    return result.value;
  }

  /** Waits for a condition, and returns its value. @param {string} expression @returns {Promise<any>} */
  async until(expression) {
    for (const end = Date.now() + 60_000; Date.now() < end;) {
      const value = await this.evaluate(expression).catch(() => undefined);
      if (value) return value;
      await new Promise((resolve) => setTimeout(resolve, 20));
    }
    throw new Error(`this did not become true: ${expression}\n${this.errors.join("\n")}`);
  }

  /** Waits until the page has drawn its state. */
  async drawn() {
    await this.evaluate(
      "new Promise((done) => requestAnimationFrame(() => requestAnimationFrame(() => done(true))))",
    );
  }

  /** Waits until the page has drawn its state, and ends the transitions of its colours. */
  async settled() {
    await this.drawn();
    await this.evaluate("for (const animation of document.getAnimations()) animation.finish()");
  }

  /** Lets this many milliseconds pass for the page. @param {number} time */
  async pass(time) {
    await this.evaluate(`pass(${time})`);
  }

  /** Presses the mouse button on an element, where a visitor would. @param {string} selector */
  async click(selector) {
    const element = `document.querySelector(${JSON.stringify(selector)})`;
    const { x, y, covers } = await this.until(`(async () => {
      const place = () => {
        const element = ${element};
        element?.scrollIntoView({ block: "nearest" });
        const box = element?.getBoundingClientRect();
        if (!box?.width || element.disabled) return;
        // The middle of a line can be outside of the middle of its box.
        const middle = element instanceof SVGPathElement && element.getPointAtLength(element.getTotalLength() / 2);
        const { x, y } = middle
          ? middle.matrixTransform(element.getScreenCTM())
          : { x: box.x + box.width / 2, y: box.y + box.height / 2 };
        const top = document.elementFromPoint(x, y);
        return { x, y, covers: element.contains(top) ? "" : top?.outerHTML.slice(0, 200) };
      };
      // The page may be about to draw a change that moves the element, or to measure its size first.
      let now = place();
      for (let frames = 0, still = 0; frames < 30 && still < 3; frames++) {
        await new Promise(requestAnimationFrame);
        const last = now;
        now = place();
        still = now && now.x === last?.x && now.y === last.y ? still + 1 : 0;
      }
      return now;
    })()`);
    if (covers) throw new Error(`${selector} is covered by ${covers}`);
    await this.mouse("mousePressed", x, y);
    await this.mouse("mouseReleased", x, y);
  }

  /** Moves the pressed mouse. @param {{ x: number, y: number }} from @param {{ x: number, y: number }} to */
  async drag(from, to) {
    await this.mouse("mousePressed", from.x, from.y);
    await this.mouse("mouseMoved", (from.x + to.x) / 2, (from.y + to.y) / 2);
    await this.mouse("mouseMoved", to.x, to.y);
    await this.mouse("mouseReleased", to.x, to.y);
  }

  /** @param {string} type @param {number} x @param {number} y */
  async mouse(type, x, y) {
    await this.send("Input.dispatchMouseEvent", { type, x, y, button: "left", buttons: 1, clickCount: 1 });
  }

  /** `Shift+ArrowRight` is a key with another one. @param {string} name */
  async press(name) {
    const key = name.replace("Shift+", "");
    const event = {
      key,
      modifiers: name === key ? 0 : 8,
      ...(key.length === 1 && { text: key }),
      // What these keys do depends on their codes.
      ...(key === "Enter" && { text: "\r", windowsVirtualKeyCode: 13 }),
      ...(key === "Tab" && { windowsVirtualKeyCode: 9 }),
    };
    await this.send("Input.dispatchKeyEvent", { type: "keyDown", ...event });
    await this.send("Input.dispatchKeyEvent", { type: "keyUp", ...event });
  }

  /** Replaces the text of the field that has the focus. @param {string} text */
  async type(text) {
    await this.evaluate("document.activeElement.select()");
    await this.send("Input.insertText", { text });
  }

  /** @param {number} width @param {number} height */
  async resize(width, height) {
    const metrics = { width, height, deviceScaleFactor: 1, mobile: false };
    await this.send("Emulation.setDeviceMetricsOverride", metrics);
  }

  /** The screen, or a part of it, as PNG. @param {{ x: number, y: number, width: number, height: number }} [part] */
  async picture(part) {
    const { data } = await this.send("Page.captureScreenshot", part && { clip: { ...part, scale: 1 } });
    return Buffer.from(data, "base64");
  }

  /** @param {Record<string, string>} media */
  async prefer(media) {
    const features = Object.entries(media).map(([name, value]) => ({ name, value }));
    await this.send("Emulation.setEmulatedMedia", { features });
  }

  async close() {
    const exited = new Promise((resolve) => this.process.once("exit", resolve));
    await this.send("Browser.close").catch(() => {});
    await exited;
    rmSync(this.#profile, { recursive: true, force: true, maxRetries: 5 });
  }
}
