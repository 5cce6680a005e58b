/**
 * Calls the engine of `driftless play` over HTTP. `cargo xtask page` replaces this module by
 * `transport.wasm.ts`, with which the engine runs in the browser.
 */
/** Passes JSON to a function of the engine, and returns its answer, which is JSON, too. */
export async function call(name, input) {
    const headers = { "Content-Type": "application/json" };
    const response = await fetch(`engine/${name}`, { method: "POST", headers, body: input }).catch(() => {
        throw new Error("`driftless play` does not answer. Start it again, and repeat the last action");
    });
    // Static servers answer so.
    if ([403, 404, 405, 501].includes(response.status)) {
        throw new Error("These files have no engine. Serve the page with `driftless play`, or write it for a static server with `cargo xtask page --out DIR`");
    }
    if (!response.ok)
        throw new Error(`engine/${name}: ${response.status} ${response.statusText}`);
    return response.text();
}
