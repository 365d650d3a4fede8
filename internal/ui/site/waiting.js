// @ts-check
// Describes a wait from the server's forecast. Without a forecast, it names no time. `now` is in milliseconds.

import { clock, duration, sentence, stage } from "./words.js";

/** A shorter wait is not worth mentioning in an estimate. */
const promptStartSeconds = 5;

/** Counts down in seconds for ten minutes, since a slower change looks like a stall. @param {number} seconds */
function countdown(seconds) {
  const whole = Math.ceil(seconds);
  return whole < 60 || whole >= 600 ? duration(whole) : [Math.floor(whole / 60), "min", whole % 60, "s"].join("\u00a0");
}

/** Says when an unfinished video should start or be ready, and what it waits for. @param {API.Video} video @param {number} now */
export function waitNote(video, now) {
  const { queue_position: position, expected_start_at: start, expected_ready_at: end = video.expected_end_at ?? 0, reason = "" } = video;
  const left = (start ?? 0) - now / 1000;
  const ready = end > now / 1000 ? `Ready at about ${clock(end, now)}.` : "";
  const starts = left > 0 ? `Starts in about ${countdown(left)}.` : position && !start && "No start time is known yet.";
  const why = sentence(reason) === sentence(stage(video)) ? "" : sentence(reason); // the card already shows the stage
  return [starts, ready, why].filter(Boolean).join(" ");
}

/** @param {API.Video} video @param {number} now */
export const deadlineWarning = ({ deadline_at_risk: atRisk, deadline_at: at }, now) =>
  atRisk ? `Not expected to finish before its deadline${at ? `, ${clock(at, now)}` : ""}.` : "";

/** Says how long a new video would wait. @param {API.Estimate} estimate @param {number} now */
export function expectedWait({ queue_position: position, expected_start_at: start, reason = "" }, now) {
  if (!start) return position ? `Position ${position} in the queue; no start time is known.` : sentence(reason);
  const left = start - now / 1000;
  if (left <= promptStartSeconds) return "No wait expected.";
  return `Starts in about ${duration(left)}${position ? ` (position ${position})` : ""}.`;
}
