// The parts into which usage reports divide GPU time.

export const parts = /** @type {const} */ ([
  { name: "useful", title: "Useful", meaning: "running, less lost work" },
  { name: "loading", title: "Loading", meaning: "or restoring or stopping" },
  { name: "lost", title: "Lost", meaning: "to preemptions and failures" },
  { name: "unknown", title: "No split", meaning: "stored without details" },
  { name: "idle", title: "Idle", meaning: "free for gangs" },
  { name: "unavailable", title: "Unavailable", meaning: "down, or used by other jobs" },
]);

/** @typedef {(typeof parts)[number]} Part */
/** GPU-milliseconds by part. @typedef {Record<Part["name"], number>} Amounts */

/** @param {API.UsageRow | undefined} used @param {Partial<API.UnusedTime>} [unused] @returns {Amounts} */
export const amountsOf = (used, unused) => ({
  useful: used?.split?.useful_ms ?? 0,
  loading: used?.split?.loading_ms ?? 0,
  lost: used?.split?.lost_ms ?? 0,
  unknown: (used?.split ? used.split.unknown_ms : used?.gpu_ms) ?? 0,
  idle: unused?.idle_ms ?? 0,
  unavailable: unused?.unavailable_ms ?? 0,
});

/** @param {Amounts} amounts */
export const sumOf = (amounts) => parts.reduce((sum, part) => sum + amounts[part.name], 0);

/** @param {API.Usage} usage */
export const totalOf = (usage) => amountsOf(usage.total, usage.capacity?.total_unused);

/** Returns the usual parts, and the rare ones that a report has. @param {API.Usage} usage */
export function partsOf(usage) {
  const usual = ["useful", "loading", "lost", usage.capacity && "idle"];
  const total = totalOf(usage);
  return parts.filter((part) => usual.includes(part.name) || total[part.name] > 0);
}
