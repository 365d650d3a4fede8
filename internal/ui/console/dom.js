// Builds and updates elements. Nothing here parses markup, so users' text stays text.

const handlers = ["onclick", "onchange", "oninput", "onsubmit"];

// Programs color their output, move the cursor and set titles with these. Reasons and warnings quote such output too.
// eslint-disable-next-line no-control-regex
const terminalCodes = /\x1b(\[[0-?]*[ -/]*[@-~]|\][^\x07\x1b]*(\x07|\x1b\\)|[ -/]*[0-~])|[\0-\x08\x0b-\x1f\x7f]/g;

/** @param {string} text */
const withoutTerminalCodes = (text) => text.replace(terminalCodes, "");

/** @param {Child} child @returns {Node[]} */
function nodesOf(child) {
  if (Array.isArray(child)) return child.flatMap(nodesOf);
  if (child === false || child === null || child === undefined || child === "") return [];
  return [child instanceof Node ? child : new Text(withoutTerminalCodes(String(child)))];
}

/** @param {HTMLElement} element @param {string} name @param {string} value */
function setAttribute(element, name, value) {
  if (name === "style") element.style.cssText = value; // the Content Security Policy forbids the attribute
  else element.setAttribute(name, name === "title" ? withoutTerminalCodes(value) : value);
}

/**
 * @template {keyof HTMLElementTagNameMap} Tag
 * @param {Tag} tag
 * @param {Record<string, string | number | boolean | undefined | ((event: Event) => unknown)>} attributes
 * @param {Child[]} children
 */
export function h(tag, attributes = {}, ...children) {
  const element = document.createElement(tag);
  for (const [name, value] of Object.entries(attributes)) {
    if (handlers.includes(name)) Reflect.set(element, name, value);
    else if (value !== false && value !== undefined) setAttribute(element, name, value === true ? "" : String(value));
  }
  element.append(...nodesOf(children));
  return element;
}

/** @param {Node} node */
const identity = (node) => `${node.nodeName} ${node instanceof HTMLElement && node.dataset.key}`;

/**
 * Updates the content of parent in place, which keeps focus, selection and scroll positions.
 * Elements are reused only for the same data-key, so a focused button never comes to mean another gang.
 * @param {HTMLElement} parent
 * @param {Child[]} children
 */
export function render(parent, ...children) {
  const unused = Map.groupBy(parent.childNodes, identity);
  const wanted = nodesOf(children).map((next) => reuse(unused.get(identity(next))?.shift(), next));
  for (const node of [...unused.values()].flat()) node.remove();
  wanted.forEach((node, i) => {
    if (parent.childNodes[i] !== node) parent.insertBefore(node, parent.childNodes[i] ?? null);
  });
}

/** @param {Node | undefined} old @param {Node} next */
function reuse(old, next) {
  if (old instanceof HTMLElement && next instanceof HTMLElement) {
    for (const name of old.getAttributeNames()) if (!next.hasAttribute(name)) old.removeAttribute(name);
    for (const { name, value } of next.attributes) if (old.getAttribute(name) !== value) setAttribute(old, name, value);
    for (const name of handlers) Reflect.set(old, name, Reflect.get(next, name));
    render(old, ...next.childNodes);
  } else if (old && old.nodeValue !== next.nodeValue) {
    old.nodeValue = next.nodeValue;
  }
  return old ?? next;
}

/** Returns an element of index.html. @param {string} id */
export const byId = (id) => /** @type {HTMLElement} */ (document.getElementById(id));
