// A form whose request takes effect once, however often it has to be sent.

import { RetryNote } from "./retry-note.js";
import { ask, insist } from "./server.js";

const maxTries = 40; // about 20 minutes

/** show sets a text, and hides what has none. */
export function show(element, text) {
  if (element.textContent !== text) {
    element.textContent = text;
  }
  element.hidden = !text;
}

/** newKey works on plain HTTP too, where crypto.randomUUID is missing. */
function newKey() {
  return Array.from(crypto.getRandomValues(new Uint8Array(16)), (b) => b.toString(16).padStart(2, "0")).join("");
}

/**
 * submits has a form send what `request` returns, {path, body}, and hands the answer to `made`. `refused` shows an error.
 * The Idempotency-Key lasts until the request changes, succeeds or is refused, so a request that is sent twice takes effect once.
 */
export function submits(form, { request, made, refused }) {
  const fields = form.querySelector("fieldset");
  const waiting = form.querySelector(".waiting");
  const note = new RetryNote(waiting);
  let key = "";
  let sending = null;

  form.addEventListener("input", () => { key = ""; });
  form.addEventListener("keydown", (event) => {
    if (event.key === "Enter" && (event.ctrlKey || event.metaKey)) {
      event.preventDefault();
      form.requestSubmit();
    }
  });
  waiting.querySelector("button").addEventListener("click", () => sending?.abort());
  form.addEventListener("submit", async (event) => {
    event.preventDefault();
    if (sending || form.querySelector(".main").disabled) {
      return;
    }
    sending = new AbortController();
    const { signal } = sending;
    const { path, body } = request();
    key ||= newKey();
    fields.disabled = true;
    form.ariaBusy = "true";
    refused(null);
    const [video, err] = await send(path, { body, key, signal }, note);
    sending = null;
    note.hide();
    fields.disabled = false;
    form.ariaBusy = "false";
    if (err) {
      if (err.status < 500 && !err.passing) {
        key = ""; // a plain no: nothing was made, and the next attempt is another one
      }
      refused(signal.aborted ? new Error("Stopped. Submitting again will not create a duplicate.") : err);
      return;
    }
    key = "";
    made(video);
  });
}

/** send insists on an answer, and says while it waits for one. It returns the video, or else an error. */
async function send(path, { body, key, signal }, note) {
  const say = (err, millis) => note.show(err.message, millis);
  try {
    return [await insist(() => ask("POST", path, { body, key, signal }), { signal, tries: maxTries, waiting: say })];
  } catch (err) {
    return [null, err];
  }
}
