/** The page at `/` of real members. The tests continue each other, with one cluster. */

import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { after, afterEach, before, describe, test } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";
import { Browser, findChromium } from "./browser.js";
import { binary } from "./engine.js";
import { Cluster } from "./members.js";

const chromium = findChromium();
const skip = chromium && binary ? false : "the page of a member needs Chromium and a built `driftless`";
if (skip) console.error(`SKIPPED: ${skip}`);

/** In the order of the page. */
const NAMES = ["a<script>alert(1)</script>", "b\"'><img>&amp;`x`", "c\u202eevil"];
const SHOWN = [NAMES[0], NAMES[1], "c\\u{202e}evil"];
const KEY = "<img src=x onerror=f()>secret\u200b/key";
const AXE = new URL("../node_modules/axe-core/axe.min.js", import.meta.url);

/** @param {string} selector */
const texts = (selector) => `[...document.querySelectorAll("${selector}")].map((it) => it.textContent)`;
/** @param {string} selector @param {string} text */
const has = (selector, text) => `${texts(selector)}.some((it) => it.includes(${JSON.stringify(text)}))`;

/** The verdict is "Healthy", or blames only the machine of the tests, which may be busy. */
const IS_HEALTHY = `${texts(".members tbody small")}.sort().join() === "follower,follower,leader" &&
  (${has("h1", "Healthy")} || (${has("h1", "Degraded")} && ${texts("mark")}.every((it) => /CPU|disk|slow/.test(it))))`;

describe("the page of a member", { skip }, () => {
  /** @type {Browser} */
  let browser;
  /** @type {Cluster} */
  let cluster;
  /** The addresses that were opened. Requests of the previous page may be reported late. */
  const origins = ["data:"];

  before(async () => {
    [browser, cluster] = [new Browser(String(chromium)), new Cluster()];
    await cluster.create(NAMES);
    await browser.start();
    await browser.send("Network.enable");
    const source = `addEventListener("securitypolicyviolation", (it) => reportError(new Error(it.violatedDirective)))`;
    await browser.send("Page.addScriptToEvaluateOnNewDocument", { source });
  });
  after(() => Promise.all([cluster.end(), browser.close()]));
  afterEach(checkRequests);

  function checkRequests() {
    const foreign = (/** @type {string} */ url) => !origins.some((origin) => url.startsWith(origin));
    assert.deepEqual(browser.requests.splice(0).filter(foreign), [], "requests to another site");
    assert.deepEqual(browser.errors.splice(0), []);
  }

  /** @param {string} url */
  async function open(url) {
    origins.push(`${url}/`);
    for (let tries = 0; tries < 1200 && !(await fetch(url).catch(() => false)); tries++) await sleep(50);
    await browser.open(url, ".members");
  }

  /** @param {boolean} value */
  function hide(value) {
    return browser.evaluate(`Object.defineProperty(document, "hidden", { value: ${value}, configurable: true });
      document.dispatchEvent(new Event("visibilitychange"))`);
  }

  /** Checks the page with axe-core, and that it is not wider than the screen. */
  async function checkAccessibility() {
    await browser.evaluate(readFileSync(AXE, "utf8"));
    // The page must not change during the check.
    await hide(true);
    const found = await browser.evaluate(`axe.run({ preload: false }).then(({ violations }) =>
      violations.map(({ id, nodes }) => id + ": " + nodes[0].html + nodes[0].failureSummary))`);
    assert.deepEqual(found, []);
    assert.ok(await browser.evaluate("document.documentElement.scrollWidth <= innerWidth"));
    await hide(false);
  }

  /** Waits for a healthy cluster. Returns the position of its leader, and the term. */
  function leader() {
    return browser.until(`${IS_HEALTHY} && (() => {
      const at = ${texts(".members tbody small")}.indexOf("leader");
      return { at, term: Number(${texts("[data-label=term]")}[at]) };
    })()`);
  }

  /** Waits for an election after this term, with a reason. @param {number} term */
  function electionAfter(term) {
    return browser.until(`${texts(".elections li:has(p) b")}.some((it) => it.match(/\\d+$/)[0] > ${term})`);
  }

  /** Waits until the page shows the key. It is read again and again, because the load is that of one minute. */
  function keyAppears() {
    const body = JSON.stringify({ key: Buffer.from(KEY).toString("base64") });
    return browser.until(`fetch("v3/kv/range", { method: "POST", body: '${body}', headers: window.headers })
      .then(() => ${has(".load tbody th", "<img src=x onerror=f()>secret\\u{200b}/")})`);
  }

  test("shows a healthy cluster, and hostile names and keys as text", async () => {
    await open(cluster.members[0].client);
    await leader();
    await browser.until(`${texts(".members bdi")}.join() === ${JSON.stringify(SHOWN.join())}`);
    await keyAppears();
    assert.equal(await browser.evaluate(`document.querySelector("#page :is(img, script)")`), null);
    assert.doesNotMatch(await browser.evaluate("document.body.textContent"), /\u202e/);
    await checkAccessibility();
  });

  test("shows keys in any script, and totals or else lower bounds", async () => {
    await open(cluster.members[0].client);
    /** @param {string[]} keys */
    async function readAtAllMembers(keys) {
      for (const { client } of cluster.members) {
        for (const key of keys) {
          const body = JSON.stringify({ key: Buffer.from(key).toString("base64"), serializable: true });
          await fetch(`${client}/v3/kv/range`, { method: "POST", body });
        }
      }
    }
    const requests = `${texts(".tables table:last-child td:nth-child(2)")}`;
    await readAtAllMembers(["配置中心", "/привет", "a/", "b/", "c/", "d/"]);
    await browser.until(`${requests}.filter((it) => it === "3").length >= 6`);
    await browser.until(`${has(".load tbody th", "配置中心")} && ${has(".load tbody th", "/привет")}`);

    // The keys of the later tests stay among the heaviest, because they are read more often.
    await readAtAllMembers(["e/", "f/", "g/", "h/"]);
    await browser.until(`${requests}.every((it) => it.startsWith("≥ "))`);
  });

  test("asks nothing while it is hidden", async () => {
    await open(cluster.members[0].client);
    await hide(true);
    await browser.evaluate(
      "{ const real = fetch; window.asked = 0; fetch = (...all) => (asked++, real(...all)) }",
    );
    await sleep(1200);
    assert.equal(await browser.evaluate("asked"), 0);
    await hide(false);
    await browser.until("asked > 0");
  });

  test("shows the election after the leader is killed, also on a dark phone", async () => {
    const { at, term } = await leader();
    await open(cluster.members[(at + 1) % 3].metrics);
    await cluster.kill(at);
    await electionAfter(term);
    await browser.until(`${JSON.stringify(SHOWN)}.includes(${texts(".elections bdi")}[0])`);
    await browser.until(
      `${has("h1", "Degraded")} && ${has(".card h2", SHOWN[at])} && ${has("mark", "down")}`,
    );
    await browser.until(has(".card code", "docs/operators/troubleshooting.md#down"));
    await browser.until(`${texts(".card details p")}[0].startsWith("Nothing listens at the member")`);
    await browser.resize(360, 740);
    await browser.prefer({ "prefers-color-scheme": "dark" });
    await checkAccessibility();
    await browser.resize(1366, 768);
    cluster.start(at);
  });

  test("offers the other members while its own does not answer, and then shows the election", async () => {
    const { at, term } = await leader();
    await open(cluster.members[at].client);
    // A member publishes its URLs some time after its start.
    await browser.until(`fetch("status").then((it) => it.json())
      .then(({ members }) => members.every(({ client_urls }) => client_urls.length > 0))`);
    await open(cluster.members[at].client);
    await cluster.kill(at);
    const links = await browser.until(
      `${has("h1", "does not answer")} && [...document.querySelectorAll(".verdict a")].map((it) => it.origin)`,
    );
    assert.deepEqual(
      links,
      cluster.members.filter((_, other) => other !== at).map(({ client }) => client),
    );
    cluster.start(at);
    await electionAfter(term);
  });

  test("shows clients and keys only after the login of root", async () => {
    for (const name of ["root", "guest"])
      await cluster.call("auth/user/add", { name, password: "pw" }, /exists/);
    await cluster.call("auth/role/add", { name: "root" }, /exists/);
    await cluster.call("auth/user/grant", { user: "root", role: "root" });
    await open(cluster.members[0].client);
    await keyAppears();
    await cluster.call("auth/enable", {}, /user name is empty/);

    /** Neither the page nor its data have the key, or a client. */
    async function checkHidden() {
      await browser.until(has(".load", "Clients and keys are hidden"));
      assert.doesNotMatch(await browser.evaluate("document.body.textContent"), /secret/);
      const report = await browser.evaluate(`fetch("status?since=0").then((it) => it.text())`);
      assert.doesNotMatch(report, /secret|"clients":\[\{/);
    }
    /**
     * Logs in until the result is the expected one: a login also fails during an election.
     * @param {string} user @param {string} password @param {RegExp} expected
     */
    async function logIn(user, password, expected) {
      let result = "";
      for (let tries = 0; tries < 10 && !expected.test(result); tries++) {
        await browser.click("[name=name]");
        await browser.type(user);
        await browser.press("Tab");
        await browser.type(password);
        await browser.press("Enter");
        result = await browser.until(`${texts("[role=alert], .load > button")}.join("")`);
      }
      assert.match(result, expected);
    }

    await checkHidden();
    await open(cluster.members[0].metrics);
    await checkHidden();
    await browser.until(has(".load", "you cannot log in here"));

    await open(cluster.members[0].client);
    await logIn("root", "wrong", /invalid user ID or password/);
    await logIn("guest", "pw", /does not have the role root/);
    await checkHidden();
    await checkAccessibility();
    await logIn("root", "pw", /Log out/);
    await browser.until(`fetch("v3/auth/authenticate", { method: "POST", body: '{"name":"root","password":"pw"}' })
      .then((it) => it.json()).then(({ token }) => token && (window.headers = { authorization: token }))`);
    await keyAppears();
    assert.equal(
      await browser.evaluate("localStorage.length + sessionStorage.length + document.cookie"),
      "0",
    );
    cluster.signal(0, "SIGSTOP");
    await browser.click(".load > button");
    await browser.until(`!document.body.textContent.includes("secret")`);
    cluster.signal(0, "SIGCONT");
    await checkHidden();
  });

  test("names the members that are missing for a majority", async () => {
    await Promise.all([cluster.kill(1), cluster.kill(2)]);
    const causes = SHOWN.slice(1).map((name) => has(".card h2", `${name} is down`));
    await browser.until([has("h1", "Unavailable"), ...causes].join(" && "));
  });

  test("plots failed requests, and the time without a leader", async () => {
    const put = `fetch("v3/kv/put", { method: "POST", body: '{"key":"YQ=="}', headers: window.headers,
      signal: AbortSignal.timeout(200) }).catch(() => {})`;
    const value = (/** @type {string} */ name) =>
      `parseFloat(${texts(".plot p")}.find((it) => it.startsWith("${name}")).slice(${name.length}))`;
    await browser.until(`${put}.then(() => ${value("failed requests")} > 0 && ${value("writes")} === 0)`);
    await browser.until(has(".terms .gap title", "no leader for"));
    const right = (/** @type {string} */ selector) =>
      `[...document.querySelectorAll("${selector}")].at(-1).getBoundingClientRect().right`;
    await browser.until(`${right(".terms .gap rect")} > ${right(".terms > svg")} - 1`);
    await checkAccessibility();
  });

  test("says that its member was removed, and fits wide names into their discs", async () => {
    const other = new Cluster();
    try {
      await other.create(["上海数据中心节点", "北京数据中心节点", "WWWW"]);
      await open(other.members[2].client);
      await leader();
      const widths = await browser.evaluate(
        `[...document.querySelectorAll(".ring .name")].map((it) => it.getBBox().width)`,
      );
      assert.ok(Math.max(...widths) < 72, String(widths));

      // Only a leader applies its own removal. A follower stops when it is refused, and then does not answer.
      const { members } = await fetch(`${other.members[2].client}/status`).then((it) => it.json());
      const { id, client_urls } = members.find((/** @type {any} */ it) => it.facts?.role === "leader");
      await open(client_urls[0]);
      await other.call("cluster/member/remove", { ID: String(BigInt(`0x${id}`)) }, /not found/);
      await browser.until(has("h1", "This member was removed"));
    } finally {
      await other.end();
    }
  });
});

test("the page keeps the history that a restarted member has lost, and links only to web pages", async () => {
  /** The modules import nothing. @param {string} name */
  const built = (name) => {
    const text = readFileSync(new URL(`../../crates/server/server/page/status/${name}.js`, import.meta.url));
    return import(`data:text/javascript;base64,${text.toString("base64")}`);
  };
  const { freshFacts, merge, HOUR_MS } = await built("report");
  const old = { history: [{ at_ms: 10 }, { at_ms: 30 }], elections: [{ term: 1 }, { term: 2 }] };
  const now_ms = HOUR_MS + 20;
  assert.deepEqual(merge(old, { now_ms, history: [{ at_ms: 90 }], elections: [{ term: 2 }, { term: 3 }] }), {
    now_ms,
    history: [{ at_ms: 30 }, { at_ms: 90 }],
    elections: [{ term: 1 }, { term: 2 }, { term: 3 }],
  });
  const first = { term: 1, at_ms: 5, reason: "the start" };
  const afterRestart = { now_ms, elections: [{ term: 1, at_ms: 99, reason: "elected before" }] };
  assert.deepEqual(merge({ history: [], elections: [first] }, afterRestart).elections, [first]);
  const members = [1, 2].map((term) => ({ facts: { age_ms: 0, role: "leader", term } }));
  const leaders = members.filter((it) => freshFacts({ members, verdict: { problems: [] } }, it));
  assert.deepEqual(leaders, [members[1]]);
  const { webAddress } = await built("format");
  const addresses = ["https://a:1", "javascript:alert(1)", "unix:///run/a", "data:text/html,a", ""];
  assert.deepEqual(addresses.filter(webAddress), ["https://a:1"]);
});
