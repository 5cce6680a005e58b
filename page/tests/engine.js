/** The page with its engine: as `driftless play` serves it, or the exported files on a static server. */

import { spawn } from "node:child_process";
import { existsSync } from "node:fs";
import { readFile } from "node:fs/promises";
import { createServer } from "node:http";
import { extname, join } from "node:path";
import { fileURLToPath } from "node:url";

const root = fileURLToPath(new URL("../../", import.meta.url));
const target = process.env.CARGO_TARGET_DIR ?? `${root}target`;
const binaries = [process.env.DRIFTLESS, `${target}/release/driftless`, `${target}/debug/driftless`];

/** The program, if it is built. */
export const binary = binaries.find((path) => path && existsSync(path));

/** Starts `driftless play`, or serves the folder that `EXPORTED` names. Returns nothing if it is not built. */
export async function startEngine() {
  if (!binary) return undefined;
  const folder = process.env.EXPORTED;
  return { binary, ...(await (folder ? serveFiles(folder) : serve(binary, ["play"]))) };
}

/** A static server, with the page below a path. @param {string} folder */
export async function serveFiles(folder) {
  const path = "/courses/raft%20101/";
  /** @type {Record<string, string>} */
  const types = { ".html": "text/html", ".js": "text/javascript", ".css": "text/css" };
  const server = createServer(async ({ method, url = "" }, response) => {
    const { pathname } = new URL(url, "http://localhost");
    const name = pathname.startsWith(path) ? pathname.slice(path.length) || "index.html" : "";
    const content = await readFile(join(folder, name)).catch(() => undefined);
    const status = method !== "GET" ? 501 : content ? 200 : 404;
    response.writeHead(status, { "Content-Type": types[extname(name)] ?? "text/plain" }).end(content);
  });
  await new Promise((resolve) => server.listen(0, "127.0.0.1", () => resolve(undefined)));
  const { port } = /** @type {import("node:net").AddressInfo} */ (server.address());
  return {
    address: `http://127.0.0.1:${port}${path}`,
    stop: () => void server.close().closeAllConnections(),
  };
}

/** Runs a command that serves the page. @param {string} binary @param {string[]} args */
export async function serve(binary, args) {
  const options = [...args, "--listen", "127.0.0.1:0"];
  const engine = spawn(binary, options, { stdio: ["ignore", "pipe", "inherit"] });
  const address = await new Promise((resolve, reject) => {
    let output = "";
    engine.stdout.setEncoding("utf8").on("data", (part) => {
      output += part;
      const found = /http:\/\/[^\s]+/.exec(output);
      if (found) resolve(found[0]);
    });
    engine.once("exit", () => reject(new Error(`driftless ended: ${output}`)));
  });
  return { address: /** @type {string} */ (address), stop: () => engine.kill() };
}
