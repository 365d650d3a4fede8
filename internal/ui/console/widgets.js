// Elements that several pages share.

import { h } from "./dom.js";
import { dateTime, duration, number, words } from "./format.js";
import { href, parameters, setParameters } from "./location.js";

const tones = {
  good: ["succeeded", "completed", "ready", "healthy", "serving"],
  busy: ["running", "launching", "finishing", "prefetching", "warming"],
  warn: ["held", "preempting", "preempted", "recovering", "stopping", "draining", "ineligible", "maintenance", "leaving", "full", "active"],
  bad: ["failed", "halted", "down", "silent", "unknown", "unhealthy", "quarantined"],
};

/** @param {string} state */
export function badge(state) {
  const tone = Object.entries(tones).find(([, states]) => states.includes(state))?.[0] ?? "";
  return h("span", { class: `badge ${tone}` }, words(state));
}

/** @param {API.GangBase} gang */
export const gangBadge = (gang) => badge(gang.held && gang.state === "queued" ? "held" : gang.state);

/** @param {Child} text @param {string[]} path @param {Record<string, string>} [filters] */
export const link = (text, path, filters) => h("a", { href: href(path, filters) }, text);

/** @param {string} id */
export const gangLink = (id) => link(id, ["gangs", id]);

/** @param {Child[]} text */
export const muted = (...text) => h("span", { class: "muted" }, text);

/** @param {Child} text */
export const code = (text) => h("code", {}, text);

/** @param {string} label @param {() => unknown} onclick @param {string} [style] */
export const button = (label, onclick, style) => h("button", { type: "button", class: style, "data-key": label, onclick }, label);

/** @param {string} title @param {Child[]} advice */
export const empty = (title, ...advice) => h("div", { class: "empty" }, h("strong", {}, title), h("p", {}, advice));

/** @param {Child} title @param {Child[]} controls */
export const heading = (title, ...controls) => h("header", { class: "heading" }, h("h1", {}, title), h("div", { class: "row" }, controls));

/** @param {string} title @param {Child} body @param {Child[]} controls */
export const card = (title, body, ...controls) =>
  h("section", { class: "card", "data-key": title }, h("header", {}, h("h2", {}, title), h("div", { class: "row" }, controls)), body);

/** @param {[label: string, value: Child, note: Child][]} items */
export const figures = (items) =>
  h("dl", { class: "card figures" }, items.map(([label, value, note]) => h("div", {}, h("dt", {}, label), h("dd", {}, h("b", {}, value), muted(note)))));

/** Lists the facts that have a value. @param {Record<string, Child>} items */
export const facts = (items) =>
  h("dl", { class: "card facts" }, Object.entries(items).map(([label, value]) => Boolean(value) && h("div", {}, h("dt", {}, label), h("dd", {}, value))));

/** A bar with an optional mark at a target. @param {number} value @param {number} max @param {number} [target] */
export function bar(value, max, target) {
  const at = (/** @type {number} */ n) => `${Math.min(100, (100 * n) / (max || 1))}%`;
  return h("span", { class: "bar" }, h("i", { style: `width: ${at(value)}` }), !!target && h("b", { style: `left: ${at(target)}` }));
}

/** @param {number} step @param {number} steps */
export const progress = (step, steps) => h("span", { class: "progress" }, bar(step, steps), `${number(step)} / ${number(steps)}`);

/** @param {number} at @param {number} now by the leader's clock */
export const relative = (at, now) => h("time", { title: dateTime(at) }, at > now ? `in ${duration(at - now)}` : `${duration(now - at)} ago`);

/** @template Row @typedef {[title: string, cell: (row: Row) => Child, style?: string] | false} Column */

/**
 * Returns null if there are no rows. On a narrow screen, each row becomes a block of labelled cells.
 * @template Row
 * @param {Row[] | undefined} rows @param {(row: Row) => string | number} key @param {Column<Row>[]} columns
 */
export function table(rows, key, columns) {
  if (!rows?.length) return null;
  const shown = columns.filter((column) => column !== false);
  return h("div", { class: "scroll" }, h("table", {},
    h("thead", {}, h("tr", {}, shown.map(([title, , style]) => h("th", { scope: "col", class: style }, title)))),
    h("tbody", {}, rows.map((row) => h("tr", { "data-key": key(row) }, shown.map(([title, cell, style]) => h("td", { class: style, "data-label": title }, cell(row))))))));
}

/** @param {number} page @param {number} size @param {number} total */
export function pager(page, size, total) {
  /** @param {string} label @param {number} to */
  const turn = (label, to) => h("button", { disabled: to < 1 || (to - 1) * size >= total, onclick: () => setParameters({ page: String(to) }) }, label);
  return total > size && h("footer", { class: "row" },
    muted(`${number((page - 1) * size + 1)}–${number(Math.min(total, page * size))} of ${number(total)}`), turn("Previous", page - 1), turn("Next", page + 1));
}

/** Shows the page of rows that the address names. @template Row @param {Row[]} rows @param {(rows: Row[]) => Child} show */
export function paged(rows, show) {
  const size = 50;
  const page = Math.max(1, Math.min(parseInt(parameters().page) || 1, Math.ceil(rows.length / size)));
  return [show(rows.slice((page - 1) * size, page * size)), pager(page, size, rows.length)];
}

/** @param {string} name @returns {(event: Event) => void} */
const bindTo = (name) => (event) => setParameters({ [name]: /** @type {HTMLInputElement} */ (event.target).value });

/** @param {string} label */
export const searchBox = (label) =>
  h("input", { type: "search", placeholder: label, "aria-label": label, spellcheck: "false", value: parameters().search, oninput: bindTo("search") });

/** A menu bound to a parameter. @param {string} name @param {string} all @param {string[]} values @param {(value: string) => string} label */
export function menu(name, all, values, label = String) {
  const current = parameters()[name] ?? "";
  return h("select", { name, "data-key": name, "aria-label": `Filter by ${name}`, onchange: bindTo(name) },
    [...new Set(["", ...values, current])].map((value) => h("option", { value, "data-key": value, selected: value === current }, value ? label(value) : all)));
}

/** Returns a parameter if it is one of values, or else the first of them. @param {string} name @param {string[]} values */
export const choice = (name, values) => values.find((value) => value === parameters()[name]) ?? values[0];

/** Buttons that set a parameter. @param {string} name @param {Record<string, Child>} labels @param {Record<string, string>} resets */
export function tabs(name, labels, resets = {}) {
  const current = choice(name, Object.keys(labels));
  return h("div", { class: "tabs", role: "group", "aria-label": name }, Object.entries(labels).map(([value, label]) =>
    h("button", { value, "aria-pressed": String(value === current), onclick: () => setParameters({ ...resets, [name]: value }) }, label)));
}
