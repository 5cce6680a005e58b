import { h } from "../src/dom.js";
const sections = new Map();
export async function loadHelp() {
    const response = await fetch("page/troubleshooting.md");
    for (const section of (await response.text()).split("\n## ").slice(1)) {
        const [title = "", ...lines] = section.split("\n");
        sections.set(title.toLowerCase().replaceAll(" ", "-"), lines.join("\n").trim());
    }
}
export function help(link) {
    const blocks = sections.get(link.split("#")[1] ?? "")?.split("\n\n") ?? [];
    return h("details", { key: link }, h("summary", {}, "More from the manual"), blocks.map(block), h("p", {}, h("code", {}, link)));
}
function block(text) {
    if (text.startsWith("```"))
        return h("pre", {}, h("code", {}, text.split("\n").slice(1, -1).join("\n")));
    return h("p", {}, withCode(text.replace(/\[([^\]]*)\]\([^)]*\)/g, "$1")));
}
export function withCode(text) {
    return text.split(/`([^`]+)`/).map((part, at) => (at % 2 === 1 ? h("code", {}, part) : part));
}
