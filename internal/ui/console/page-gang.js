import { gangActions, isFinished } from "./actions.js";
import { gangPath, get } from "./api.js";
import { h, render } from "./dom.js";
import { count, dateTime, duration, hours, number } from "./format.js";
import { LogView } from "./gang-logs.js";
import { ResultView } from "./gang-result.js";
import { timeline } from "./gang-timeline.js";
import { meanUtilization, readingColumns, readings } from "./telemetry.js";
import { badge, card, code, empty, facts, gangBadge, gangLink, heading, link, muted, progress, relative, table } from "./widgets.js";

/** @param {string} id @returns {Page} */
export function gangPage(id) {
  const details = h("div", { class: "stack" });
  const spec = h("pre");
  const logs = new LogView();
  const result = new ResultView();
  /** @type {API.Gang | undefined} */
  let final;
  return {
    element: h("div", { class: "stack" }, details, h("div", { class: "outputs" }, logs.element, result.element),
      h("details", { class: "card" }, h("summary", {}, "Specification"), spec)),
    close() {
      logs.close();
      result.close();
    },
    async update(summary, signal) {
      /** @type {API.Gang} */
      const gang = final ?? await get(gangPath(id, "explain"), signal);
      // Long after its end, nothing more is charged, and each request might read the archive.
      if (isFinished(gang) && summary.now_ms - (gang.times?.ended ?? 0) > 60_000) final = gang;
      render(details, heading([gang.id, gangBadge(gang)], gangActions(gang, summary)), notices(gang), gangFacts(gang, summary),
        timeline(gang, summary.now_ms), dependencies(gang), ahead(gang), attempts(gang), summary.role !== "viewer" && partialOutput(gang),
        !!gang.attempt && h("div", { class: "pair" }, placement(gang, summary), checkpoints(gang, summary)));
      render(spec, JSON.stringify(gang.spec, null, 2));
      if (summary.role === "viewer") return; // who may read neither
      result.update(gang);
      logs.update(gang);
    },
  };
}

/** @param {API.Gang} gang */
const notices = (gang) => [
  gang.reason && h("p", { class: "notice" }, h("strong", {}, "Waiting: "), gang.reason),
  gang.why && ["failed", "cancelled", "stopping"].includes(gang.state) && h("p", { class: gang.state === "failed" ? "notice bad" : "notice" }, gang.why),
  gang.idle_warning && h("p", { class: "notice warn" }, h("strong", {}, "Idle timeout: "), gang.idle_warning),
  gang.checkpoint_error && h("p", { class: "notice warn" }, h("strong", {}, "Checkpoint: "), gang.checkpoint_error),
  gang.checkpoint_warning && h("p", { class: "notice warn" }, h("strong", {}, "Checkpoint: "), gang.checkpoint_warning),
  gang.preemption_warning && !["succeeded", "failed", "cancelled"].includes(gang.state) &&
    h("p", { class: "notice warn" }, h("strong", {}, "Preemption: "), gang.preemption_warning),
  gang.output_warning && h("p", { class: "notice warn" }, h("strong", {}, "Output: "), gang.output_warning),
  gang.notices?.map((notice) => h("p", { class: "notice warn" }, h("strong", {}, "Input: "), notice.message)),
  ...(gang.outputs ?? []).map((o) => o.warning && h("p", { class: "notice warn" }, h("strong", {}, `Output of member ${o.member}: `), o.warning)),
];

/** @param {string} word */
const shellQuote = (word) => (/^[\w@%+:,./-][\w@%+:,./=-]*$/.test(word) ? word : `'${word.replaceAll("'", "'\\''")}'`);

/** @param {API.Gang} gang */
function commandLine(gang) {
  const { command, args = [] } = gang.spec?.overrides ?? {};
  const words = command ? [command, ...args] : args;
  return words.length > 0 && code(words.map(shellQuote).join(" "));
}

/** @param {API.Gang} gang @param {API.Summary} summary */
const gangFacts = (gang, { now_ms: now }) => facts({
  Command: commandLine(gang),
  Setup: gang.spec?.overrides?.setup && code(gang.spec.overrides.setup),
  Image: gang.spec?.overrides?.image,
  Commit: gang.source && [code(gang.source.commit.slice(0, 12)), ` ${gang.source.branch ?? "detached"}, ${gang.source.modified ? "modified" : "clean"}`],
  Tenant: link(gang.tenant, ["gangs"], { tenant: gang.tenant }),
  Tier: gang.tier,
  Video: gang.spec?.video && gangLink(gang.spec.video),
  Template: gang.tmpl,
  Model: gang.spec?.model,
  GPUs: gang.lanes?.flatMap((m) => m.gpus).length ?? gang.gpus,
  Array: gang.array && [link(gang.array.id, ["arrays", gang.array.id]), `, index ${gang.array.index}`],
  Submitted: dateTime(gang.accepted),
  Submitter: gang.spec?.submitter,
  User: gang.spec?.user,
  Labels: Object.entries(gang.spec?.labels ?? {}).map(([key, value]) => `${key}=${value}`).join(", "),
  "Queue position": gang.position && `${number(gang.position)} of ${number(gang.waiting ?? gang.position)}`,
  "Expected start": gang.starts && relative(gang.starts, now),
  "Expected end": gang.ends && relative(gang.ends, now),
  Stage: gang.progress?.stage,
  Steps: gang.progress?.steps && progress(gang.progress.step, gang.progress.steps),
  ...readings(gang.telemetry),
  "Mean utilization": meanUtilization(gang.utilization),
  "Idle for": gang.idle_ms && duration(gang.idle_ms),
  "GPU time charged": gang.gpu_ms && (gang.gpu_ms < 3_600_000 ? duration(gang.gpu_ms) : `${hours(gang.gpu_ms)} hours`),
});

/** @param {API.Gang} gang */
const dependencies = (gang) => gang.dependencies && card("Dependencies", table(gang.dependencies, (d) => d.gang, [
  ["Gang", (d) => gangLink(d.gang)],
  ["State", (d) => d.state && badge(d.state), "wide"],
]));

/** @param {API.Gang} gang */
const ahead = (gang) => gang.ahead && card("First in the queue", table(gang.ahead, (a) => a.id, [
  ["Gang", (a) => (a.id ? gangLink(a.id) : muted("another tenant's gang"))],
  ["Tier", (a) => a.tier],
  ["Size", (a) => count(a.gpus, "GPU"), "wide"],
]));

/** @param {API.Gang} gang */
const attempts = (gang) => gang.attempts && card("Finished attempts", table(gang.attempts, (a) => a.n, [
  ["#", (a) => a.n, "number"],
  ["Outcome", (a) => badge(a.cause ?? (a.failure ? "failed" : a.why ? "stopped" : "completed"))],
  ["Placed", (a) => dateTime(a.decided)],
  ["Startup", (a) => duration((a.started ?? a.ended) - a.decided), "number"],
  ["Run time", (a) => a.started && duration(a.ended - a.started), "number"],
  ["GPU time lost", (a) => duration(a.lost_gpu_ms ?? 0), "number"],
  ["Reason", (a) => [a.why, a.for && [" (", gangLink(a.for), ")"]], "wide"],
]));

/** @param {API.Gang} gang */
const partialOutput = (gang) => !gang.more_output && gang.partial_attempts && card("Partial output", table(gang.partial_attempts, (n) => n, [
  ["Attempt", (n) => n, "number"],
  ["Fetch it with", (n) => code(`gangd download -attempt ${n} ${gang.id} PATH`), "wide"],
]), muted("Files may be missing or cut short"));

/** @param {API.Gang} gang @param {API.Summary} summary */
const placement = (gang, { tenant }) => card("Placement", table(gang.lanes, (m) => m.member, [
  ["Member", (m) => m.member, "number"],
  ["Node", (m) => (tenant ? m.node_name : link(m.node_name, ["nodes", m.node]))],
  ["GPUs", (m) => m.gpus.join(", "), "wide"],
  ...readingColumns(gang.lanes).slice(0, 2),
  (gang.lanes ?? []).some((m) => m.ports) &&
    ["Ports", (m) => Object.entries(m.ports ?? {}).map(([label, address]) => `${label} ${address}`).join(", "), "wide"],
  ["Allocation", (m) => m.allocation && code(m.allocation.slice(0, 8))],
]) ?? empty("Not placed"), gang.lanes && !isFinished(gang) && link("Show on the map", [], { search: gang.id }));

/** @param {API.Gang} gang @param {API.Summary} summary */
const checkpoints = (gang, { now_ms: now }) => card("Checkpoints", table([gang.uploading_checkpoint ?? [], gang.saved ?? []].flat(), (c) => `${c.n}/${c.step}`, [
  ["Step", (c) => [number(c.step), c.steps > 0 && muted(` of ${number(c.steps)}`)]],
  ["Saved", (c) => [relative(c.at, now), c === gang.uploading_checkpoint && muted(", uploading")], "time"],
  ["By", (c) => (c.from_gang ? gangLink(c.from_gang) : `attempt ${c.n}`), "wide"],
]) ?? empty("No checkpoints"));
