const SVG = "http://www.w3.org/2000/svg";
const TEXT = "#text";
export function h(tag, props = {}, ...children) {
    return { tag, props, children: flatten(children) };
}
function flatten(children) {
    const nodes = [];
    for (const child of children) {
        if (child === false || child === null || child === undefined)
            continue;
        if (Array.isArray(child))
            nodes.push(...flatten(child));
        else if (typeof child === "object")
            nodes.push(child);
        else
            nodes.push({ tag: TEXT, props: { text: String(child) }, children: [] });
    }
    return nodes;
}
const drawn = new WeakMap();
export function draw(parent, ...children) {
    const nodes = flatten(children);
    const created = [];
    update(parent, drawn.get(parent) ?? [], nodes, created);
    drawn.set(parent, nodes);
    for (const call of created)
        call();
}
const memory = new Map();
export function memo(name, inputs, view) {
    const last = memory.get(name);
    if (last && last.inputs.length === inputs.length && last.inputs.every((it, at) => it === inputs[at])) {
        return last.node;
    }
    const node = view();
    memory.set(name, { inputs, node });
    return node;
}
function update(parent, before, after, created) {
    const old = identify(before);
    const identities = [...identify(after).keys()];
    const kept = new Set(identities);
    for (const [identity, node] of old)
        if (!kept.has(identity))
            node.element?.remove();
    after.forEach((node, at) => {
        const last = old.get(identities[at]);
        if (last?.element)
            change(last, node, created);
        else
            node.element = create(node, parent, created);
        const place = parent.childNodes[at];
        if (place !== node.element)
            parent.insertBefore(node.element, place ?? null);
    });
}
function identify(nodes) {
    const found = new Map();
    const counts = {};
    for (const node of nodes) {
        const count = (counts[node.tag] = (counts[node.tag] ?? 0) + 1);
        found.set(node.props.key === undefined ? `${node.tag} ${count}` : `${node.tag}=${node.props.key}`, node);
    }
    if (found.size !== nodes.length)
        throw new Error("two siblings have the same key");
    return found;
}
function create(node, parent, created) {
    if (node.tag === TEXT)
        return document.createTextNode(node.props.text);
    const isSvg = node.tag === "svg" || parent.namespaceURI === SVG;
    const element = isSvg ? document.createElementNS(SVG, node.tag) : document.createElement(node.tag);
    update(element, [], node.children, created);
    for (const [name, value] of Object.entries(node.props))
        set(element, name, value);
    const call = node.props.created;
    if (call)
        created.push(() => call(element));
    return element;
}
function change(before, after, created) {
    if (before === after)
        return;
    const element = (after.element = before.element);
    if (element instanceof Text) {
        if (before.props.text !== after.props.text)
            element.data = after.props.text;
        return;
    }
    update(element, before.children, after.children, created);
    for (const name in before.props)
        if (!(name in after.props))
            set(element, name, undefined);
    for (const name in after.props) {
        const value = after.props[name];
        if (value !== before.props[name] || name === "value" || name === "checked")
            set(element, name, value);
    }
}
function set(element, name, value) {
    if (name === "key" || name === "created")
        return;
    const target = element;
    if (name.startsWith("on")) {
        const handle = value;
        target[name] = handle ? (event) => void handle(event) : null;
    }
    else if (name === "value" || name === "checked") {
        if (target[name] !== value)
            target[name] = value ?? null;
    }
    else if (value === undefined || value === null || value === false)
        element.removeAttribute(name);
    else
        element.setAttribute(name, value === true ? "" : String(value));
}
