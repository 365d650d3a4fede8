import { gangActions, isFinished } from "./actions.js";
import { APIError, gangPath, get } from "./api.js";
import { h, render } from "./dom.js";
import { count, dateTime, duration, number } from "./format.js";
import { gangFacts, notices } from "./gang-facts.js";
import { FailureView } from "./gang-failure.js";
import { FilesView } from "./gang-files.js";
import { LogView } from "./gang-logs.js";
import { timeline } from "./gang-timeline.js";
import { href, redirect } from "./location.js";
import { readingColumns } from "./telemetry.js";
import { badge, card, code, empty, gangBadge, gangLink, heading, link, muted, relative, table } from "./widgets.js";

/** @param {string} id @returns {Page} */
export function gangPage(id) {
  const [top, details] = [h("div", { class: "stack" }), h("div", { class: "stack" })];
  const spec = h("pre");
  const [failure, logs, files] = [new FailureView(), new LogView(), new FilesView()];
  const content = [failure, logs, files];
  /** @type {API.Gang | undefined} */
  let final;
  return {
    element: h("div", { class: "stack" }, top, failure.element, h("div", { class: "outputs" }, logs.element, files.element), details,
      h("details", { class: "card" }, h("summary", {}, "Specification"), spec)),
    close: () => content.forEach((view) => view.close()),
    async update(summary, signal) {
      const gang = final ?? await explain(id, signal);
      // Long after its end, nothing more is charged, and each request might read the archive.
      if (isFinished(gang) && summary.now_ms - (gang.times?.ended ?? 0) > 60_000) final = gang;
      render(top, heading([gang.id, gangBadge(gang)], gangActions(gang, summary)), notices(gang), gangFacts(gang, summary));
      render(details, timeline(gang, summary.now_ms), dependencies(gang), ahead(gang), attempts(gang),
        !!gang.attempt && h("div", { class: "pair" }, placement(gang, summary), checkpoints(gang, summary)));
      render(spec, JSON.stringify(gang.spec, null, 2));
      if (summary.role !== "viewer") content.forEach((view) => view.update(gang));
    },
  };
}

/** Reads a gang. A dependency can name an array instead, so an array's ID leads to its page. @param {string} id @param {AbortSignal} signal @returns {Promise<API.Gang>} */
async function explain(id, signal) {
  try {
    return await get(gangPath(id, "explain"), signal);
  } catch (error) {
    const missing = error instanceof APIError && error.status === 404;
    if (missing) await get(`/v1/arrays/${encodeURIComponent(id)}`, signal).then(() => redirect(href(["arrays", id])), () => {});
    throw error;
  }
}

/** @param {API.Gang} gang */
function dependencies({ spec, dependencies: states, unblocked_ms: unblocked }) {
  const rows = spec?.after?.map((dependency, i) => ({ ...states?.[i], ...dependency, i }));
  return rows && card("Dependencies", table(rows, (d) => d.i, [
    ["Gang or array", (d) => gangLink(d.gang), "name"],
    ["Must", (d) => (d.any_outcome ? "end" : "succeed")],
    ["Input", (d) => d.input],
    ["Done", (d) => (unblocked ? "all" : d.size && `${d.met} of ${d.size}`), "wide"],
  ]));
}

/** @param {API.Gang} gang */
const ahead = (gang) => gang.ahead && card("First in the queue", table(gang.ahead, (a) => a.id, [
  ["Gang", (a) => (a.id ? gangLink(a.id) : muted("another tenant's gang"))],
  ["Tier", (a) => a.tier],
  ["Size", (a) => count(a.gpus, "GPU"), "wide"],
]));

/** The checkpoint from which the next attempt resumed. @param {API.Attempt} attempt */
function savedStep({ why, saved_step: step, saved_of: steps }) {
  if (!step || !why) return "";
  return steps ? `step ${number(step)}` : "yes";
}

/** @param {API.Gang} gang */
const attempts = (gang) => gang.attempts && card("Finished attempts", table(gang.attempts, (a) => a.n, [
  ["Attempt", (a) => a.n, "number"],
  ["Outcome", (a) => badge(a.cause ?? (a.failure ? "failed" : a.why ? "stopped" : "completed"))],
  ["Placed", (a) => dateTime(a.decided)],
  ["Node", (a) => a.members?.[0].node_name],
  ["Startup", (a) => duration((a.started ?? a.ended) - a.decided), "number"],
  ["Run time", (a) => a.started && duration(a.ended - a.started), "number"],
  ["Saved", savedStep],
  ["GPU time lost", (a) => duration(a.lost_gpu_ms ?? 0), "number"],
  ["Reason", (a) => [a.why, a.for && [": ", gangLink(a.for)]], "wide"],
]));

/** @param {API.Gang} gang @param {API.Summary} summary */
const placement = (gang, { tenant }) => card("Placement", table(gang.lanes, (m) => m.member, [
  ["Member", (m) => m.member, "number"],
  ["Node", (m) => (tenant ? m.node_name : link(m.node_name, ["nodes", m.node]))],
  ["GPUs", (m) => m.gpus.join(","), "wide"],
  ...readingColumns(gang.lanes).slice(0, 2),
  (gang.lanes ?? []).some((m) => m.ports) &&
    ["Ports", (m) => Object.entries(m.ports ?? {}).map(([label, address]) => `${label} ${address}`).join(", "), "wide"],
  ["Allocation", (m) => m.allocation && code(m.allocation.slice(0, 8))],
  (gang.lanes ?? []).some((m) => m.done) && ["State", (m) => m.done && badge("succeeded")],
]) ?? empty("Not placed"), gang.lanes && !isFinished(gang) && link("Show on the map", [], { search: gang.id }));

/** @param {API.Gang} gang @param {API.Summary} summary */
const checkpoints = (gang, { now_ms: now }) => card("Checkpoints", [
  table([gang.uploading_checkpoint ?? [], gang.saved ?? []].flat(), (c) => `${c.n}/${c.step}`, [
    ["Step", (c) => [number(c.step), c.steps > 0 && muted(` of ${number(c.steps)}`)]],
    ["Saved", (c) => [relative(c.at, now), c === gang.uploading_checkpoint && muted(", uploading"), c.evidence && muted(` (${c.evidence})`)], "time"],
    ["By", (c) => (c.from_gang ? gangLink(c.from_gang) : `attempt ${c.n}`), "wide"],
  ]) ?? empty(gang.final_checkpoint ? "Only the final checkpoint" : "No checkpoints"),
  checkpointNote(gang, now),
]);

/** @param {API.Gang} gang @param {number} now */
function checkpointNote(gang, now) {
  const note = (/** @type {Child[]} */ ...text) => h("footer", { class: "muted" }, text);
  const expiry = gang.final_checkpoint?.retained_until_ms ?? gang.retained_until_ms;
  if (gang.final_checkpoint?.shared) return note("It is in ", code(`${gang.id}/checkpoint`), ", below the template's ", code("checkpoint_dir"), ".");
  if (expiry && expiry <= now) return note(`Expired at ${dateTime(expiry)}.`);
  if (!gang.saved || !["failed", "cancelled"].includes(gang.state)) return null;
  const secrets = gang.spec?.overrides?.secret_names?.map((name) => `-secret-env ${name} `).join("") ?? "";
  return note("Continue with ", code(`gangd rerun -resume ${secrets}${gang.id}`), ".");
}
