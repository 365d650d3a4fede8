// @ts-check
// Notices within five seconds that the agent has stopped responding, even if its connections stay open.

import { token } from "./token.js";

const pauseMillis = 1_500;
const slowMillis = 2_500;

/**
 * Repeats a cheap request until the page restarts, and calls `changed` when the agent stops or starts responding.
 * @param {() => Promise<boolean>} probe makes the request, and returns whether there was a response
 * @param {(responding: boolean) => void} changed
 */
export async function watchAgent(probe, changed) {
  let responding = true;
  const report = (/** @type {boolean} */ now) => {
    if (now === responding || token.signal.aborted) return;
    responding = now;
    changed(now);
  };
  while (!token.signal.aborted) {
    await new Promise((resume) => setTimeout(resume, pauseMillis));
    const slow = setTimeout(() => report(false), slowMillis);
    const responded = await probe();
    clearTimeout(slow);
    report(responded);
  }
}
