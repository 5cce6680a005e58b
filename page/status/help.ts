/** The manual's section about each problem. The member serves it, so it needs no internet. */

import { type Child, h } from "../src/dom.js";

/** The Markdown of the sections, by their anchors. */
const sections = new Map<string, string>();

/** Without the file, the problems have no help. */
export async function loadHelp(): Promise<void> {
  const response = await fetch("page/troubleshooting.md");
  for (const section of (await response.text()).split("\n## ").slice(1)) {
    const [title = "", ...lines] = section.split("\n");
    sections.set(title.toLowerCase().replaceAll(" ", "-"), lines.join("\n").trim());
  }
}

export function help(link: string): Child {
  const blocks = sections.get(link.split("#")[1] ?? "")?.split("\n\n") ?? [];
  return h(
    "details",
    { key: link },
    h("summary", {}, "More from the manual"),
    blocks.map(block),
    h("p", {}, h("code", {}, link)),
  );
}

function block(text: string): Child {
  if (text.startsWith("```")) return h("pre", {}, h("code", {}, text.split("\n").slice(1, -1).join("\n")));
  return h("p", {}, withCode(text.replace(/\[([^\]]*)\]\([^)]*\)/g, "$1")));
}

/** Our texts have their commands between backticks. Not for other texts: a name or a key may contain them. */
export function withCode(text: string): Child {
  return text.split(/`([^`]+)`/).map((part, at) => (at % 2 === 1 ? h("code", {}, part) : part));
}
