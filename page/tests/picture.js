/**
 * Reads the page as a visitor does: only from what is drawn on the screen, never from the page's state.
 * These functions run in the browser, so they use nothing from outside of themselves.
 */

/**
 * Fills a text of a scene with what the picture shows. The names are those of `src/facts.ts`.
 * @param {string} text
 */
export function fillFromPicture(text) {
  const isVisible = (/** @type {Element} */ element) => {
    const { top, bottom, left, right, width } = element.getBoundingClientRect();
    const floor = document.querySelector("footer")?.getBoundingClientRect().top ?? innerHeight;
    return width > 0 && top >= -1 && bottom <= floor + 1 && left >= -1 && right <= innerWidth + 1;
  };
  /** @param {string} selector @param {ParentNode | null | undefined} within */
  const all = (selector, within = document) =>
    [...(within?.querySelectorAll(selector) ?? [])].filter(isVisible);
  /** @param {string} selector @param {ParentNode | null | undefined} within */
  const read = (selector, within) => all(selector, within ?? null).at(-1)?.textContent ?? undefined;
  const servers = all(".server .disc").map((disc) => /** @type {Element} */ (disc.closest(".server")));
  const idOf = (/** @type {Element | undefined} */ server) => read(".name", server)?.match(/\d+/)?.[0];
  const labelled = (/** @type {RegExp} */ label) =>
    servers.filter((server) => all(".role, .down", server).some((it) => label.test(it.textContent ?? "")));
  const termOf = (/** @type {Element | undefined} */ server) => read(".term", server)?.match(/\d+/)?.[0];
  const named = (/** @type {(Element | undefined)[]} */ some) =>
    `server${some.length > 1 ? "s" : ""} ${new Intl.ListFormat("en").format(some.map((it) => `${idOf(it)}`))}`;
  const leader = labelled(/^leader$/).sort((one, other) => Number(termOf(other)) - Number(termOf(one)))[0];
  const acting = servers.find((server) => server.matches(".is-acting"));
  const stopped = labelled(/^(crashed|suspended)$/);
  const request = read(".requests p", document);
  const columns = all(".book thead th:not(.who, .number)");
  const rows = all(".book tbody tr");
  /** The cell of a row that stands below the heading of this index. @param {Element | undefined} row @param {number} index */
  const cellAt = (row, index) => {
    const heading = columns.find((it) => Number.parseInt(it.textContent ?? "", 10) === index);
    const { left = 0, right = 0 } = heading?.getBoundingClientRect() ?? {};
    return all(".cell", row ?? null).find((cell) => {
      const box = cell.getBoundingClientRect();
      return box.left < right - 5 && box.right > left + 5;
    });
  };

  return text.replace(/\{([^{}]+)\}/g, (whole, words) => {
    const [word, name, place] = words.split(" ");
    const server =
      name === "it" ? acting : name === "leader" ? leader : servers.find((it) => idOf(it) === name);
    const row = rows.find((it) => read("th", it)?.startsWith(`S${idOf(server)}`));
    const indexes = columns.map((it) => Number.parseInt(it.textContent ?? "", 10));
    const last = indexes.findLast((index) => cellAt(row, index));
    const index = place === "last" ? Number(last) : Number(place);
    const cell = cellAt(row, index);
    const isCopy = (/** @type {Element | undefined} */ other) =>
      other && !other.matches(".is-volatile") && read("i span", other) === read("i span", cell);
    /** @type {Record<string, () => string | number | undefined | false>} */
    const readers = {
      server: () => server && named([server]),
      it: () => acting && named([acting]),
      leader: () => leader && named([leader]),
      leaders: () => named(labelled(/^leader$/)),
      candidates: () => named(labelled(/^candidate$/)),
      stopped: () => named(stopped),
      outsiders: () => named(servers.filter((server) => server.matches(".is-outsider"))),
      old: () => named(labelled(/^old/)),
      new: () => named(labelled(/new$/)),
      servers: () => servers.length,
      running: () => servers.length - stopped.length,
      majority: () => Math.floor(servers.length / 2) + 1,
      term: () => termOf(server),
      vote: () => read(".is-vote", row)?.replace("S", "server "),
      counted: () => all(".taker", server ?? null).length,
      commit: () => read(".is-commit", row),
      next: () => read(".is-next", row),
      match: () => read(".is-match", row),
      last: () => last,
      index: () => cell && index,
      entry: () => read(".command", cell)?.replace("=", " = "),
      entryTerm: () => read("i span", cell),
      copies: () => rows.filter((other) => isCopy(cellAt(other, index))).length,
      snapshot: () => read(".is-snapshot", row)?.match(/\d+/)?.[0],
      stored: () => read(".value", server),
      applied: () => read(".data", server),
      holders: () => servers.filter((other) => read(".value", other) === read(".value", server)).length,
      field: () => read("dd", all(".card dt").find((it) => it.textContent === name)?.parentElement),
      request: () => read(".requests p:last-child b", document),
      number: () => request?.match(/^#(\d+)/)?.[1],
      answer: () => request?.match(/: (.*), says/)?.[1],
    };
    const fact = word[0].toLowerCase() + word.slice(1);
    const value = String(readers[fact]?.() ?? `[${whole} is not drawn]`);
    return fact === word ? value : value[0].toUpperCase() + value.slice(1);
  });
}

/** Those of these elements that are not completely on the screen. @param {string} selector */
export function outOfView(selector) {
  const hidden = [...document.querySelectorAll(selector)].filter((element) => {
    const { top, bottom, right, width } = element.getBoundingClientRect();
    const floor = document.querySelector("footer")?.getBoundingClientRect().top ?? innerHeight;
    return width === 0 || top < -1 || bottom > floor + 1 || right > innerWidth + 1;
  });
  const isWide = document.documentElement.scrollWidth > innerWidth;
  return [...hidden.map((it) => it.textContent), ...(isWide ? ["the page is too wide"] : [])];
}

/**
 * Finds what a bold word of a task names, and marks it for the next click. A word can also name the row in
 * which the next one is. Returns what kind of thing it is.
 * @param {string} word @returns {"control" | "option" | "row" | undefined}
 */
export function pointAt(word) {
  const scope = document.querySelector("[data-row]") ?? document.querySelector("dialog, .menu") ?? document;
  for (const name of ["data-row", "data-target"]) document.querySelector(`[${name}]`)?.removeAttribute(name);
  const wanted = word.toLowerCase().replace("any server", "server 2");
  /** @param {string} selector */
  const find = (selector) => {
    const nameOf = (/** @type {Element} */ it) => (it.ariaLabel ?? it.textContent ?? "").toLowerCase();
    const shown = [...scope.querySelectorAll(selector)].filter((it) =>
      (it.closest("select") ?? it).checkVisibility(),
    );
    return shown.find((it) => nameOf(it) === wanted) ?? shown.find((it) => nameOf(it).startsWith(wanted));
  };
  const control = find("button:enabled, [role=button]");
  if (control) {
    control.setAttribute("data-target", "");
    return "control";
  }
  const option = /** @type {HTMLOptionElement | undefined} */ (find("option"));
  if (option) {
    // The list of a select is not part of the page, so it cannot be clicked.
    option.selected = true;
    option.parentElement?.dispatchEvent(new Event("change"));
    return "option";
  }
  const row = find("dialog li, dialog tr");
  row?.setAttribute("data-row", "");
  return row && "row";
}
