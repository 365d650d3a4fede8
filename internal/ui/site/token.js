// @ts-check
// The tab's token, which the video page and the console share.
//
// A page uses the token that it was loaded with, or that its own form received. If the tab gets another one,
// the page is loaded again. So nothing that it showed or was about to send can pass to the next token.

const storageKey = "gangd-token";
const linkPrefix = "#token=";

/** Moves the token of a sign-in link from the address to the storage. A browser never sends a fragment to the server. */
function takeLink() {
  if (!location.hash.startsWith(linkPrefix)) return;
  const encoded = location.hash.slice(linkPrefix.length);
  const secret = encoded.replace(/%(2[1-9a-f]|[3-6][0-9a-f]|7[0-9a-e])/gi, decodeURIComponent); // a header can carry only visible ASCII
  history.replaceState(null, "", location.pathname + location.search);
  sessionStorage.setItem(storageKey, secret);
}

takeLink();
let current = sessionStorage.getItem(storageKey);
const requests = new AbortController();

export const token = {
  get: () => current,

  /** @param {string} secret */
  set(secret) {
    current = secret;
    sessionStorage.setItem(storageKey, secret);
  },

  clear() {
    if (sessionStorage.getItem(storageKey) === current) sessionStorage.removeItem(storageKey); // a link may have replaced it
    current = null;
  },

  /** Is aborted when the page restarts. Every request must use it. */
  signal: requests.signal,
};

/** Empties the page at once, ends its requests, and loads it again. */
export function restart() {
  if (requests.signal.aborted) return;
  requests.abort();
  document.body.hidden = true;
  document.querySelectorAll("video").forEach((player) => player.pause());
  location.replace(location.pathname + location.search); // a reload would restore the forms' content
}

function followStorage() {
  takeLink();
  if (sessionStorage.getItem(storageKey) !== current) restart();
}

addEventListener("hashchange", followStorage);
addEventListener("pageshow", followStorage); // the Back button can revive a page that is older than a sign-out
