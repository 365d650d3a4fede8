// Keeps the current page up to date, and shows why when it cannot.

import { watchAgent } from "../heartbeat.js";
import { token } from "../token.js";
import { APIError, get, messageOf } from "./api.js";
import { closeDialogs, closeOverlays } from "./dialog.js";
import { byId, render } from "./dom.js";
import { clock } from "./format.js";
import { handleKey } from "./keyboard.js";
import { navigate, root } from "./location.js";
import { openPage } from "./routes.js";
import { showBar, showSignIn } from "./session.js";
import { empty } from "./widgets.js";

const minPollMillis = 1000;
const maxPollMillis = 5000;
const main = byId("page");

/** @type {Page | undefined} */
let page;
/** @type {API.Summary | undefined} */
let summary;
let updatedAt = 0;
/** Is false while the heartbeat gets no response. */
let responding = true;
let polling = new AbortController();

function closePage() {
  page?.close?.();
  page = undefined;
}

/** @param {AbortSignal} signal */
async function update(signal) {
  summary = /** @type {API.Summary} */ (await get("/v1/console/summary", signal));
  const current = (page ??= openPage(summary));
  await current.update(summary, signal);
  signal.throwIfAborted();
  if (!current.element.isConnected) {
    main.replaceChildren(current.element);
    main.focus({ preventScroll: true });
  }
  updatedAt = Date.now();
  render(byId("banner"));
  showBar(summary, responding);
}

/** Replaces all that the last token saw with the sign-in form. @param {string} problem */
function requireToken(problem) {
  polling.abort();
  closePage();
  summary = undefined;
  document.title = "gangd";
  closeOverlays();
  render(byId("banner"));
  showBar(summary, false);
  showSignIn(problem);
}

/** @param {string} problem */
function signOut(problem) {
  token.clear();
  requireToken(problem);
}

/** @param {unknown} error */
function showError(error) {
  const status = error instanceof APIError ? error.status : 0;
  const permanent = [400, 403, 404].includes(status);
  if (status === 401) {
    signOut(token.get() ? "This token is invalid, expired or revoked." : "");
  } else if (status === 403 && !summary && token.get()) {
    requireToken("The console needs an operator, viewer or tenant token. The scope “videos” is not enough.");
  } else if (page?.element.isConnected && !permanent) {
    render(byId("banner"), `Showing data from ${clock(updatedAt)}: ${messageOf(error)}. Retrying…`);
  } else {
    render(byId("banner"));
    main.replaceChildren(empty(status === 404 ? "Not found" : "Cannot load this page", messageOf(error), !permanent && ". Retrying…"));
  }
  showBar(summary, permanent && responding);
}

/** Updates now, and then periodically while the tab is visible. */
async function poll() {
  polling.abort();
  const { signal } = (polling = new AbortController());
  do {
    await update(signal).catch((error) => signal.aborted || showError(error));
    const pause = Math.min(maxPollMillis, Math.max(minPollMillis, summary?.lifetime_ms ?? 0));
    await new Promise((resume) => setTimeout(resume, pause));
  } while (!signal.aborted && !document.hidden);
}

/** Makes no request while nobody is signed in or looking. */
async function probe() {
  if (!summary || document.hidden) return true;
  return get("/v1/console/identity", token.signal).then(() => true, (error) => error instanceof APIError && error.status > 0);
}

/** @param {boolean} now */
function setResponding(now) {
  responding = now;
  if (!summary) return;
  if (responding) poll();
  else showError(new APIError("the agent is not responding", 0));
}

addEventListener("refresh", poll);
addEventListener("signout", () => signOut(""));
addEventListener("visibilitychange", () => document.hidden || byId("secret") || poll());
addEventListener("keydown", (event) => summary && handleKey(event, summary));
addEventListener("popstate", () => {
  closeDialogs();
  closePage();
  poll();
});
addEventListener("click", (event) => {
  const link = event.target instanceof Element ? event.target.closest("a") : null;
  if (!link?.pathname.startsWith(root) || event.ctrlKey || event.metaKey || event.shiftKey || event.altKey) return;
  event.preventDefault();
  navigate(link.href);
});

main.replaceChildren(empty("Loading…"));
poll();
watchAgent(probe, setResponding);
