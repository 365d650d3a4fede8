// @ts-check
// Describes a wait from the server's forecast. Without a forecast, it names no time. `now` is in milliseconds.

import { clock, duration, sentence } from "./words.js";

/** A shorter wait is not worth mentioning in an estimate. */
const promptStartSeconds = 5;

/** Counts down in seconds for ten minutes, since a slower change looks like a stall. @param {number} seconds */
function countdown(seconds) {
  const whole = Math.ceil(seconds);
  return whole < 60 || whole >= 600 ? duration(whole) : [Math.floor(whole / 60), "min", whole % 60, "s"].join("\u00a0");
}

/** Says when an unfinished video should start or be ready, and what it waits for. @param {API.Video} video @param {number} now */
export function waitNote({ queue_position: position, expected_start_at: start, expected_end_at: end = 0, reason = "" }, now) {
  const left = (start ?? 0) - now / 1000;
  const ready = end > now / 1000 ? `Ready at about ${clock(end, now)}.` : "";
  if (left > 0) return `Starts in about ${countdown(left)}. ${ready}`.trim(); // the reason would repeat an older forecast
  return [position && !start && "No start time is known yet.", ready, sentence(reason)].filter(Boolean).join(" ");
}

/** @param {API.Video} video @param {number} now */
export const deadlineWarning = ({ deadline_at_risk: atRisk, deadline_at: at }, now) =>
  atRisk ? `Not expected to finish before its deadline${at ? `, ${clock(at, now)}` : ""}.` : "";

/** Says how long a new video would wait. @param {API.Estimate} estimate @param {number} now */
export function expectedWait({ queue_position: position, expected_start_at: start, reason = "" }, now) {
  if (!start) return position ? `Position ${position} in the queue; no start time is known.` : sentence(reason);
  const left = start - now / 1000;
  if (left <= promptStartSeconds) return "No wait expected.";
  return `Starts in about ${duration(left)}${position ? `, from position ${position} in the queue` : ""}.`;
}
