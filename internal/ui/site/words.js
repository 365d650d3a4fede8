// How the page says what the server tells in numbers and codes. Time is a parameter.

const stages = {
  queued: "Queued",
  moderating: "Checking the prompt",
  scheduled: "Scheduled",
  running: "Starting",
  validating: "Checking the video",
  publishing: "Storing the video",
  succeeded: "Done",
  failed: "Failed",
  cancelled: "Cancelled",
  rejected: "Rejected",
  expired: "Deadline exceeded",
};

const statuses = { queued: "Queued", in_progress: "In progress", completed: "Done", failed: "Failed" };

/** ended: nothing more becomes of the video. */
export const ended = (video) => video.status === "completed" || video.status === "failed";

/** stage is where the video is on its way, in a few words. */
export function stage(video) {
  if (video.status === "completed" && !video.links?.video) {
    return "Files expired";
  }
  if (!ended(video) && video.queue_position > 0) {
    return video.queue_position === 1 ? "Next in the queue" : `Position ${video.queue_position} in the queue`;
  }
  if (video.stage === "scheduled" && video.expected_end_at) { // forecast, but in no queue: it has its GPUs
    return "Loading the model";
  }
  if (video.stage === "running" && video.step > 0) {
    return `Step ${video.step} of ${video.steps}`;
  }
  return stages[video.stage] ?? statuses[video.status] ?? "Unknown";
}

/** failure is why a video that has ended failed. For a cancelled one, the stage says it already. */
export function failure({ stage: finalStage, error, moderation = [] }) {
  if (finalStage === "cancelled") {
    return "";
  }
  const categories = [...new Set(moderation.flatMap((verdict) => (verdict.flagged && verdict.categories) || []))];
  const flagged = categories.length > 0 ? ` ${categories.length === 1 ? "Category" : "Categories"}: ${categories.join(", ")}.` : "";
  return sentence(error?.message ?? "") + flagged;
}

/** ignored names the fields of a video's request that had no effect. */
export const ignored = ({ ignored_fields: fields = [] }) => (fields.length > 0 ? `Ignored ${fields.length === 1 ? "field" : "fields"}: ${fields.join(", ")}.` : "");

/** sentence begins and ends as one: the server's words stand alone here. */
export function sentence(text) {
  text = text.trim();
  return text && text[0].toUpperCase() + text.slice(1) + (/[.!?]$/.test(text) ? "" : ".");
}

/** clock is the time of day, with the day where that is another. Times are Unix seconds, now is in milliseconds. */
export function clock(at, now) {
  const date = new Date(at * 1000);
  const time = date.toLocaleTimeString(undefined, { timeStyle: "short" });
  if (date.toDateString() === new Date(now).toDateString()) {
    return time;
  }
  return `${date.toLocaleDateString(undefined, { day: "numeric", month: "short" })}, ${time}`;
}

/** duration of seconds, as precise as matters. */
export function duration(seconds) {
  const minutes = Math.round(seconds / 60);
  const parts = seconds < 90 ? [Math.max(1, Math.round(seconds)), "s"]
    : minutes < 90 ? [minutes, "min"]
    : [Math.floor(minutes / 60), "h", minutes % 60, "min"];
  return parts.join("\u00a0"); // a number stays with its unit
}

/** money of {amount: "0.1200", currency: "USD"}; a currency may also be the operator's own. */
export function money({ amount, currency }) {
  try {
    return new Intl.NumberFormat("en", { style: "currency", currency, maximumFractionDigits: 4 }).format(amount);
  } catch {
    return `${amount} ${currency}`;
  }
}

export const size = (pixels) => pixels.replace("x", " × ");

export const gpus = (count) => (count === 1 ? "1 GPU" : `${count} GPUs`);

/** estimate is what a video would take. */
export function estimate({ run_seconds, gpus: count, cost }) {
  return [`About ${duration(run_seconds)}`, count && `on ${gpus(count)}`, cost && `for ${money(cost)}`].filter(Boolean).join(" ");
}

/** fileName is what a downloaded video is called. */
export function fileName(video) {
  const words = video.prompt.toLowerCase().match(/[\p{L}\p{N}]+/gu) ?? [];
  return `${words.slice(0, 8).join("-").slice(0, 60) || video.id}.mp4`;
}
