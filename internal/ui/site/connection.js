// The banner that says that the page is out of date, and why.

import { RetryNote } from "./retry-note.js";

const note = new RetryNote(document.getElementById("connection"));
let responding = true;
let failure = null;

function update() {
  if (failure) {
    const unreachable = [0, 502, 503, 504].includes(failure.error.status);
    note.show(unreachable ? `Reconnecting: ${failure.error.message.replace(/^The /, "the ")}` : failure.error.message, failure.retryAt - performance.now());
  } else if (!responding) {
    note.show("Reconnecting: the server is not responding", 0);
  } else {
    note.hide();
  }
}

export const connection = {
  /** Reports a request that failed, and that is repeated after `millis`. */
  failed(error, millis) {
    failure = { error, retryAt: performance.now() + millis };
    update();
  },

  /** Reports that the request is no longer failing. */
  restored() {
    failure = null;
    update();
  },

  /** Reports the result of the heartbeat. */
  setResponding(now) {
    responding = now;
    update();
  },
};
