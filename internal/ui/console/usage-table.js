// The table of gangd usage.

import { hours, money, percent } from "./format.js";
import { meanUtilization } from "./telemetry.js";
import { stackedBar } from "./usage-chart.js";
import { amountsOf, partsOf, sumOf, totalOf } from "./usage-parts.js";
import { muted, paged, table } from "./widgets.js";

export const groups = { tenant: "Tenant", organization: "Organization", submitter: "Submitter", tier: "Tier", model: "Model" };

/** @typedef {keyof typeof groups} Group */
/** used is absent from the lines of unused time. @typedef {{key: string, label: Child, amounts: import("./usage-parts.js").Amounts, used?: API.UsageRow}} Line */

/** @param {API.UsageRow} row @param {Group} by @returns {Child} */
function labelOf(row, by) {
  if (by === "submitter" && row.user) return [row.user, row.submitter && muted(` (${row.submitter})`)];
  return row[by] || muted(row.tenant ? `tenant ${row.tenant}` : "unknown");
}

/** @param {API.UsageRow} row @param {Group} by @returns {Line} */
const usedLine = (row, by) => ({ key: JSON.stringify([row[by], row.tenant, row.user]), label: labelOf(row, by), amounts: amountsOf(row), used: row });

/** @param {API.Usage} usage @returns {Line[]} */
function unusedLines({ capacity }) {
  if (!capacity) return [];
  const { idle_ms, unavailable_ms } = capacity.total_unused;
  const idle = { key: "idle", label: muted("Idle"), amounts: amountsOf(undefined, { idle_ms }) };
  const unavailable = { key: "unavailable", label: muted("Unavailable"), amounts: amountsOf(undefined, { unavailable_ms }) };
  return unavailable_ms > 0 ? [idle, unavailable] : [idle];
}

/** @param {API.Usage} usage a report for its whole range @param {Group} by */
export function usageTable(usage, by) {
  const total = { key: "total", label: "Total", amounts: totalOf(usage), used: usage.total };
  const whole = sumOf(total.amounts);
  const heldParts = partsOf(usage).filter((part) => part.name !== "idle" && part.name !== "unavailable");
  /** @type {import("./widgets.js").Column<Line>[]} */
  const partColumns = heldParts.map((part) => [part.title, (line) => line.used && hours(line.amounts[part.name]), "number"]);
  const lines = usage.rows.toSorted((a, b) => b.gpu_ms - a.gpu_ms).map((row) => usedLine(row, by));
  return paged(lines, (page) => table([...page, ...unusedLines(usage), total], (line) => line.key, [
    [groups[by], (line) => line.label, "usage-name"],
    ["GPU-hours", (line) => hours(sumOf(line.amounts)), "number"],
    ["Share", (line) => [percent(sumOf(line.amounts), whole), stackedBar(line.amounts, whole)], "usage-share"],
    ...partColumns,
    usage.total.utilization !== undefined && ["Utilization", (line) => line.used && meanUtilization(line.used.utilization), "number"],
    usage.total.cost > 0 && ["Node cost", (line) => line.used && money(line.used.cost), "number"],
  ]));
}
