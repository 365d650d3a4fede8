// The top of a gang's page: what "gangd status ID" and "gangd explain" print before their tables.

import { isFinished } from "./actions.js";
import { h } from "./dom.js";
import { bytes, commandLine, dateTime, duration, hours, labelText, number, submitterText } from "./format.js";
import { meanUtilization, readings } from "./telemetry.js";
import { code, facts, gangLink, link, muted, progress, relative } from "./widgets.js";

/** @param {string} title @param {string | false | undefined} text */
const warning = (title, text) => text && h("p", { class: "notice warn" }, h("strong", {}, `${title}: `), text);

/** @param {API.Gang} gang */
function statusNotice(gang) {
  const text = gang.status_description;
  if (!text || text === gang.state) return null;
  if (text === gang.reason) return h("p", { class: "notice" }, h("strong", {}, "Waiting: "), text);
  if (text === gang.idle_warning) return warning("Idle timeout", text);
  return h("p", { class: gang.state === "failed" ? "notice bad" : "notice" }, text);
}

/** @param {API.Gang} gang */
export const notices = (gang) => [
  statusNotice(gang),
  warning("Last save", gang.stop_error),
  warning("Checkpoint", gang.checkpoint_error),
  warning("Checkpoint", gang.checkpoint_warning),
  warning("Preemption", !isFinished(gang) && gang.preemption_warning),
  warning("Image", gang.spec?.image_warning),
  warning("Output", gang.output_warning),
  gang.notices?.map((notice) => warning(notice.code === "separate_copies" ? "Output" : "Input", notice.message)),
];

/** @param {API.Gang} gang @param {API.Summary} summary */
export const gangFacts = (gang, { now_ms: now }) => facts({ ...programFacts(gang), ...requestFacts(gang), ...stateFacts(gang, now) });

/** @param {API.Gang} gang */
function programFacts({ spec, source }) {
  const { setup, image, work_dir: directory, secret_names: secrets } = spec?.overrides ?? {};
  const command = commandLine(spec?.overrides ?? {});
  return {
    Command: command && code(command),
    Setup: setup && code(setup),
    Directory: directory !== "." && directory,
    Image: image,
    Commit: source && [code(source.commit.slice(0, 12)), ` ${source.branch ?? "detached"}, ${source.modified ? "modified" : "clean"}`],
    Model: spec?.model !== spec?.template && spec?.model,
    Versions: spec?.pins?.map((pin) => `${pin.name}@${pin.digest.slice(0, 12)}`).join(", "),
    "Secret env": secrets?.join(", "),
    Resumes: spec?.checkpoint?.resume_from && gangLink(spec.checkpoint.resume_from),
    Video: spec?.video && gangLink(spec.video),
  };
}

/** @param {number | undefined} nanos */
const limit = (nanos) => nanos && duration(nanos / 1e6);

/** @param {API.Gang} gang */
function requestFacts(gang) {
  const { spec } = gang;
  const gpus = gang.lanes?.flatMap((member) => member.gpus).length ?? gang.gpus;
  return {
    Tenant: link(gang.tenant, ["gangs"], { tenant: gang.tenant }),
    Submitter: submitterText(gang),
    Labels: labelText(gang.labels),
    Array: gang.array && [link(gang.array.id, ["arrays", gang.array.id]), `, index ${gang.array.index}`],
    Tier: gang.tier,
    Template: gang.tmpl,
    GPUs: [gpus, gang.per_node > 0 && gang.per_node < gpus && muted(` (${gpus / gang.per_node} × ${gang.per_node})`)],
    "GPU model": spec?.gpu,
    "GPU memory": spec?.gpu_memory_mib && `at least ${bytes(spec.gpu_memory_mib * 2 ** 20)}`,
    Require: spec?.topology?.require,
    Prefer: spec?.topology?.prefer,
    "Only on": spec?.nodes?.join(", "),
    Estimate: limit(spec?.estimate_ns),
    "Max run": limit(spec?.max_run_ns),
    "Idle timeout": limit(spec?.idle_timeout_ns),
    "Lost after": limit(spec?.lost_after_ns),
  };
}

/** The run time of all attempts, including the current one. @param {API.Gang} gang @param {number} now */
function runMillis({ run_ms: earlier = 0, times = {} }, now) {
  return times.started && !times.ended ? earlier + Math.max(0, now - times.started - (times.paused_ms ?? 0)) : earlier;
}

/** @param {API.Gang} gang @param {number} now */
function stateFacts(gang, now) {
  const { step = 0, steps = 0, step_ms: stepMillis, stage } = gang.progress ?? {};
  const run = runMillis(gang, now);
  return {
    Submitted: dateTime(gang.accepted),
    Ended: isFinished(gang) && gang.times?.ended && dateTime(gang.times.ended),
    "Next state": gang.target,
    Attempt: gang.attempt,
    "Failures in a row": gang.failures && [gang.failures, gang.spec && muted(` (infra_retries = ${gang.spec.infra_retries})`)],
    "Avoided nodes": gang.avoid_names?.join(", "),
    "Run time": run && duration(run),
    "Paused without a leader": gang.times?.paused_ms && duration(gang.times.paused_ms),
    "Queue position": gang.position && `${number(gang.position)} of ${number(gang.waiting ?? gang.position)}`,
    "Expected start": gang.starts && relative(gang.starts, now),
    "Expected end": gang.ends && relative(gang.ends, now),
    Preemptible: gang.protected && gang.protected > now && relative(gang.protected, now),
    Stage: stage,
    Steps: steps && progress(step, steps),
    "Time per step": stepMillis && duration(stepMillis),
    ...readings(gang.telemetry),
    "Mean utilization": meanUtilization(gang.utilization),
    "Idle for": gang.idle_ms && duration(gang.idle_ms),
    "GPU time charged": gang.gpu_ms && (gang.gpu_ms < 3_600_000 ? duration(gang.gpu_ms) : `${hours(gang.gpu_ms)} hours`),
  };
}
