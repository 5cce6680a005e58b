import { h } from "../src/dom.js";
import { parse } from "./report.js";
const AUTHENTICATE = "v3/auth/authenticate";
export class Login {
    render;
    token = "";
    hasLeft = false;
    #hasGateway;
    #failure = "";
    constructor(render) {
        this.render = render;
    }
    logOut() {
        this.token = "";
        this.hasLeft = true;
        this.render();
    }
    async refused(token) {
        if (token && token === this.token) {
            this.#failure = "This user does not have the role root, or the login has expired.";
        }
        this.#hasGateway ??= (await fetch(AUTHENTICATE, { signal: AbortSignal.timeout(5000) })).status !== 404;
    }
    form() {
        if (!this.#hasGateway) {
            return h("p", { class: "note" }, "This is a metrics port, or its JSON gateway is off, so you cannot log in here. Use another port, or ", h("code", {}, "driftless status"), ".");
        }
        const onsubmit = (event) => {
            event.preventDefault();
            return this.#submit(event.target);
        };
        const field = (label, name, type, autocomplete) => h("label", {}, label, h("input", { name, type, autocomplete, autocapitalize: "none", required: true }));
        return h("form", { onsubmit }, h("p", { class: "note" }, "Users with the role root may see them."), field("User", "name", "text", "username"), field("Password", "password", "password", "current-password"), h("button", {}, "Log in"), h("p", { role: "alert" }, this.#failure));
    }
    async #submit(form) {
        const body = JSON.stringify(Object.fromEntries(new FormData(form)));
        form.reset();
        [this.token, this.#failure] = ["", ""];
        this.render();
        try {
            const response = await fetch(AUTHENTICATE, {
                method: "POST",
                headers: { "X-Driftless-Dashboard": "1" },
                body,
                signal: AbortSignal.timeout(30_000),
            });
            const { token = "", message = "" } = parse(await response.text());
            this.token = token;
            this.#failure = token ? "" : `The login failed: ${message.replace("etcdserver: ", "")}.`;
        }
        catch {
            this.#failure = "The login failed: the member does not answer.";
        }
        this.render();
    }
}
