import { get } from "./api.js";
import { h, render } from "./dom.js";
import { hours, money, number, percent } from "./format.js";
import { swatch, usageChart } from "./usage-chart.js";
import { partsOf, sumOf, totalOf } from "./usage-parts.js";
import { groups, usageTable } from "./usage-table.js";
import { badge, bar, card, choice, code, empty, figures, heading, muted, table, tabs } from "./widgets.js";

const dayMillis = 86_400_000;

/** @param {number} at */
const utcDate = (at) => new Date(at).toISOString().slice(0, 10);

/** @param {number} at */
const utcMinute = (at) => new Date(at).toISOString().slice(0, 16).replace("T", " ");

/** @typedef {{title: string, from: (now: number) => string, column: "day" | "month"}} Range */
/** @type {Record<string, Range>} */
const ranges = {
  week: { title: "7 days", from: (now) => utcDate(now - 7 * dayMillis), column: "day" },
  today: { title: "Today", from: utcDate, column: "day" },
  month: { title: "This month", from: (now) => utcDate(now).slice(0, 7), column: "day" },
  year: { title: "13 months", from: (now) => utcDate(now - 366 * dayMillis).slice(0, 7), column: "month" },
};
const rangeTitles = Object.fromEntries(Object.entries(ranges).map(([name, range]) => [name, range.title]));

/** Usage reports do not come from the shared snapshot, so they are read less often. */
const usageLifetimeMillis = 30_000;

/** @typedef {{grouped: API.Usage, overTime: API.Usage, videos?: API.VideoCharges}} Reports */

/** @param {API.Summary} summary @param {Range} range @param {string} by @param {AbortSignal} signal @returns {Promise<Reports>} */
async function readReports(summary, range, by, signal) {
  const from = range.from(summary.now_ms);
  const [grouped, overTime, videos] = await Promise.all([
    get("/v1/usage/gpu", signal, { from, by, period: "all" }),
    get("/v1/usage/gpu", signal, { from, by: "none", period: range.column }),
    summary.videos ? get("/v1/usage/videos", signal, { from }) : undefined,
  ]);
  return { grouped, overTime, videos };
}

/** @returns {Page} */
export function costPage() {
  const element = h("div", { class: "stack" });
  /** @type {{query: string, at: number, reports: Reports} | undefined} */
  let last;
  return {
    element,
    async update(summary, signal) {
      const offered = Object.fromEntries(Object.entries(groups).filter(([name]) => name !== "organization" || summary.shares.organizations));
      const by = /** @type {keyof typeof groups} */ (choice("by", Object.keys(offered)));
      const range = ranges[choice("period", Object.keys(ranges))];
      const query = `${by} ${range.title}`;
      if (last?.query !== query || summary.now_ms - last.at > usageLifetimeMillis) {
        last = { query, at: summary.now_ms, reports: await readReports(summary, range, by, signal) };
      }
      const { grouped, overTime, videos } = last.reports;
      const used = sumOf(totalOf(grouped)) > 0;
      render(element,
        heading("Cost and usage", tabs("period", rangeTitles, { page: "" })),
        used && shareFigures(grouped),
        h("div", { class: "usage" },
          used && card(`By ${range.column}`, usageChart(overTime, range.column)),
          card("Usage", [used ? usageTable(grouped, by) : empty("No usage in this period"), coverage(grouped)], tabs("by", offered, { page: "" }))),
        videos && videoCard(videos, range),
        !summary.tenant && poolCard(await get("/v1/pools", signal)));
    },
  };
}

/** @param {API.Usage} usage */
function shareFigures(usage) {
  const total = totalOf(usage);
  return figures(partsOf(usage).map((part) => [part.title, [swatch(part), percent(total[part.name], sumOf(total))], part.meaning]));
}

/** @param {API.Usage} usage */
function coverage({ from_ms: from, until_ms: until, total, capacity, uncharged_gpu_ms: running }) {
  return h("footer", { class: "muted" }, `From ${utcMinute(from)} to ${utcMinute(until)} UTC.`,
    running > 0 && ` Running gangs account for ${hours(running)} of the GPU-hours.`,
    (total.split?.lost_ms ?? 0) > 0 && " Lost is work since the last checkpoint that gangd saw: an upper bound for programs that keep their own.",
    capacity && capacity.recorded_from_ms > from && ` Idle time is recorded from ${utcMinute(capacity.recorded_from_ms)} UTC on.`);
}

/** @param {API.Amount} cost */
const charge = ({ amount, currency }) => `${new Intl.NumberFormat("en", { minimumFractionDigits: 2, maximumFractionDigits: 6 }).format(Number(amount))} ${currency}`;

/** @param {API.VideoCharges} charges @param {Range} range */
const videoCard = ({ tenants, total }, range) => card("Videos", [
  table(tenants, (row) => row.tenant ?? "", [
    ["Tenant", (row) => row.tenant, "usage-name"],
    ["Charged", (row) => charge(row.cost), "number"],
    ["Videos", (row) => number(row.videos), "number"],
    ["Unsuccessful", (row) => number(row.not_succeeded), "number"],
  ]) ?? empty("No videos in this period"),
  range.column === "month" && h("footer", { class: "muted" }, "Charges for videos are kept for only two months."),
], tenants.length > 0 && h("strong", {}, charge(total.cost)));

/** @param {API.Pools} status */
const poolCard = ({ pools, hourly_cost: cost, max_hourly_cost: limit }) => card("Pools", table(pools, (p) => p.name, [
  ["Pool", (p) => [p.name, " ", p.spot && badge("spot")]],
  ["Node", (p) => `${p.gpus_per_node} × ${p.gpu}`],
  ["Ready of maximum", (p) => h("span", { class: "progress" }, bar(p.ready, p.max, p.wanted), `${number(p.ready)} / ${number(p.max)}`)],
  ["Pending", (p) => number(p.pending), "number"],
  ["Draining", (p) => number(p.draining), "number"],
  ["Wanted", (p) => number(p.wanted), "number"],
  ["Reason", (p) => p.reason, "wide"],
  ["Cost per hour", (p) => money(p.hourly_cost), "number"],
]) ?? empty("No pools", "Add ", code("pool"), " blocks to the agent's configuration to price and autoscale nodes."),
pools.length > 0 && [h("strong", {}, `${money(cost)} per hour`), limit && muted(`limit ${money(limit)}`)]);
