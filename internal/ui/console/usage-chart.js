// GPU time as stacked bars.

import { h } from "./dom.js";
import { hours } from "./format.js";
import { amountsOf, parts, partsOf, sumOf } from "./usage-parts.js";

/** @typedef {import("./usage-parts.js").Amounts} Amounts */
/** @typedef {{period: string, amounts: Amounts}} Column */

const dayMillis = 86_400_000;

/** A chart with more columns labels only some of them. */
const maxLabels = 5;

const dayLabel = new Intl.DateTimeFormat("en", { month: "short", day: "numeric", timeZone: "UTC" });
const monthLabel = new Intl.DateTimeFormat("en", { month: "short", year: "numeric", timeZone: "UTC" });

/** @param {string} period a date or a month */
const labelOf = (period) => (period.length > "2026-03".length ? dayLabel : monthLabel).format(new Date(period));

/** @param {import("./usage-parts.js").Part} part */
export const swatch = (part) => h("span", { class: `swatch part-${part.name}` });

/** @param {Amounts} amounts */
const describe = (amounts) => parts.filter((part) => amounts[part.name] > 0).map((part) => `${part.title} ${hours(amounts[part.name])}`).join(", ");

/** @param {Amounts} amounts @param {number} max @param {"width" | "height"} length */
const segments = (amounts, max, length) => parts.map((part) => amounts[part.name] > 0 &&
  h("i", { class: `part-${part.name}`, "data-key": part.name, style: `${length}: ${(100 * amounts[part.name]) / max}%` }));

/** A bar for a table's row, which has the same figures as text. @param {Amounts} amounts @param {number} max */
export const stackedBar = (amounts, max) => h("span", { class: "stacked", "aria-hidden": "true" }, segments(amounts, max, "width"));

/**
 * Returns every day or month of a report's range, including those without usage.
 * @param {API.Usage} usage an ungrouped report @param {"day" | "month"} length @returns {Column[]}
 */
function columnsOf(usage, length) {
  const periods = new Set();
  for (let at = usage.from_ms; at < usage.until_ms; at += dayMillis) {
    periods.add(new Date(at).toISOString().slice(0, length === "day" ? 10 : 7));
  }
  return [...periods].map((period) => ({
    period,
    amounts: amountsOf(usage.rows.find((row) => row.period === period), usage.capacity?.unused.find((row) => row.period === period)),
  }));
}

/** @param {API.Usage} usage an ungrouped report @param {"day" | "month"} length */
export function usageChart(usage, length) {
  const columns = columnsOf(usage, length);
  const max = Math.max(1, ...columns.map((column) => sumOf(column.amounts)));
  const labelEvery = Math.ceil(columns.length / maxLabels);
  /** @param {Column} column @param {number} i */
  function bar({ period, amounts }, i) {
    const text = `${labelOf(period)}: ${sumOf(amounts) > 0 ? `${describe(amounts)} GPU-hours` : "no GPU time"}`;
    const hasRoomForLabel = i % labelEvery === 0 && i + labelEvery <= columns.length;
    return h("li", { "data-key": period },
      h("div", { class: "usage-column", role: "img", "aria-label": text, title: text }, segments(amounts, max, "height")),
      h("span", { "aria-hidden": "true" }, hasRoomForLabel && labelOf(period)));
  }
  return h("figure", { class: "usage-chart" },
    h("figcaption", { class: "row" }, partsOf(usage).map((part) => h("span", {}, swatch(part), part.title))),
    h("div", { class: "muted" }, `${hours(max)} GPU-hours`),
    h("ol", { "aria-label": `GPU-hours by ${length}` }, columns.map(bar)));
}
