/** The paper, and a message as it is written there: the name of its RPC, and its fields. */
import { h } from "../dom.js";
import { fieldsOf, rpcOf } from "../messages.js";
import { inShort } from "../say.js";
import { t } from "../text.js";
/** The paper that the numbers of figures and sections refer to. */
export function paper() {
    const link = {
        "data-control": "paper",
        href: "https://raft.github.io/raft.pdf",
        rel: "noreferrer",
    };
    return h("p", { key: "paper", class: "paper" }, t("paperBy"), " ", h("a", link, t("paper")));
}
export function card(message) {
    const rpc = rpcOf(message.body);
    if (!rpc)
        return null;
    return h("div", { key: "card", class: "card" }, h("p", {}, h("b", {}, rpc.isReply ? t("replyTo", { name: rpc.name }) : rpc.name), ` ${inShort(message.from)} → ${inShort(message.to)} `, h("small", {}, t(`source.${rpc.source}`))), h("dl", {}, Object.entries(fieldsOf(message)).map(([name, value]) => h("div", { key: name }, h("dt", {}, name), h("dd", {}, value)))));
}
