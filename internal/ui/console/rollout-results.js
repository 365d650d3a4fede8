// How a rollout's current version and its candidate have done.

import { h } from "./dom.js";
import { number } from "./format.js";
import { card, code, empty, muted, table } from "./widgets.js";

const significant = new Intl.NumberFormat("en", { maximumSignificantDigits: 3, maximumFractionDigits: 0, roundingPriority: "morePrecision" }).format;

/** @typedef {[title: Child, current: Child, candidate: Child]} ResultRow */

/** @param {API.Model} model */
export const haltNotice = ({ name, rollout }) => rollout?.phase === "halted" && h("p", { class: "notice bad" },
  h("strong", {}, `The rollout of ${name}@${rollout.version.slice(0, 12)} has halted`), rollout.reason && `: ${rollout.reason.replace(/\.$/, "")}`,
  ". New requests go to the current version. An operator ends the rollout with ", code(`gangd model rollback ${name}`), ".");

/** Returns nothing for a tenant, who gets no results. @param {API.Model} model */
export function resultsCard({ name, current, rollout }) {
  const results = rollout?.results;
  if (!rollout || !results) return null;
  const title = `Results of ${name}`;
  if (results.current.requests + results.candidate.requests === 0) return card(title, empty("No results yet", "No request has ended since the rollout began."));
  const rows = [...countRows(results), ...(results.times ?? []).map(timeRow)];
  return card(title, table(rows, (row) => rows.indexOf(row), [
    ["Since the rollout began", (row) => row[0]],
    [`Current, ${current.slice(0, 12)}`, (row) => row[1], "number"],
    [`Candidate, ${rollout.version.slice(0, 12)}`, (row) => row[2], "number"],
  ]));
}

/** @param {number} part @param {number} whole */
const share = (part, whole) => [number(part), part > 0 && muted(` (${number((100 * part) / whole)}%)`)];

/** @param {API.RolloutResults} results @returns {ResultRow[]} */
function countRows({ current, candidate }) {
  /** @param {Child} title @param {(results: API.VersionResults) => number} count @returns {ResultRow} */
  const row = (title, count) => [title, share(count(current), current.requests), share(count(candidate), candidate.requests)];
  const causes = Object.keys({ ...current.causes, ...candidate.causes }).sort();
  return [
    ["Requests", number(current.requests), number(candidate.requests)],
    row("Succeeded", (r) => r.succeeded),
    row("Failed", (r) => r.failed),
    ...causes.map((cause) => row(h("span", { class: "cause" }, code(cause)), (r) => r.causes?.[cause] ?? 0)),
    row("Blocked by moderation", (r) => r.blocked),
    row("Rendered again", (r) => r.rendered_again),
  ];
}

/** @param {API.WorkTime} time @returns {ResultRow} */
function timeRow({ unit, current_gpu_seconds: current, candidate_gpu_seconds: candidate, ratio }) {
  const seconds = (/** @type {number | undefined} */ value) => (value ? `${significant(value)}s` : "–");
  return [`GPU time per ${unit.replaceAll("_", "-")}`, seconds(current), [seconds(candidate), !!ratio && muted(` (${ratio.toFixed(2)}×)`)]];
}
