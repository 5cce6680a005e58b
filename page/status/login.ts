/** Logs in at the JSON gateway. The token is only in this object, so it ends with the page. */

import { type Child, h } from "../src/dom.js";
import { parse } from "./report.js";

const AUTHENTICATE = "v3/auth/authenticate";

export class Login {
  token = "";
  /** Whether the last report was for a user who has logged out. */
  hasLeft = false;
  #hasGateway: boolean | undefined;
  #failure = "";

  constructor(private readonly render: () => void) {}

  /** Takes effect at once, because the member may not answer. */
  logOut(): void {
    this.token = "";
    this.hasLeft = true;
    this.render();
  }

  /** The member hid the clients from a request with this token. */
  async refused(token: string): Promise<void> {
    if (token && token === this.token) {
      this.#failure = "This user does not have the role root, or the login has expired.";
    }
    // The gateway refuses GET with another status.
    this.#hasGateway ??= (await fetch(AUTHENTICATE, { signal: AbortSignal.timeout(5000) })).status !== 404;
  }

  form(): Child {
    if (!this.#hasGateway) {
      return h(
        "p",
        { class: "note" },
        "This is a metrics port, or its JSON gateway is off, so you cannot log in here. Use another port, or ",
        h("code", {}, "driftless status"),
        ".",
      );
    }
    const onsubmit = (event: SubmitEvent) => {
      event.preventDefault();
      return this.#submit(event.target as HTMLFormElement);
    };
    const field = (label: string, name: string, type: string, autocomplete: string) =>
      h("label", {}, label, h("input", { name, type, autocomplete, autocapitalize: "none", required: true }));
    return h(
      "form",
      { onsubmit },
      h("p", { class: "note" }, "Users with the role root may see them."),
      field("User", "name", "text", "username"),
      field("Password", "password", "password", "current-password"),
      h("button", {}, "Log in"),
      h("p", { role: "alert" }, this.#failure),
    );
  }

  async #submit(form: HTMLFormElement): Promise<void> {
    const body = JSON.stringify(Object.fromEntries(new FormData(form)));
    form.reset();
    // The result of the last attempt must not look like the result of this one.
    [this.token, this.#failure] = ["", ""];
    this.render();
    try {
      const response = await fetch(AUTHENTICATE, {
        method: "POST",
        // Behind a proxy, the member cannot tell from the host name that this page is its own.
        headers: { "X-Driftless-Dashboard": "1" },
        body,
        signal: AbortSignal.timeout(30_000),
      });
      const { token = "", message = "" } = parse<{ token?: string; message?: string }>(await response.text());
      this.token = token;
      this.#failure = token ? "" : `The login failed: ${message.replace("etcdserver: ", "")}.`;
    } catch {
      this.#failure = "The login failed: the member does not answer.";
    }
    this.render();
  }
}
