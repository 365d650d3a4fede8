// The address holds the page and all its filters, so every view has a link.

import { queryString } from "./api.js";

export const root = "/ui/cluster";

/** @param {string[]} path @param {Record<string, string>} parameters */
export const href = (path, parameters = {}) => [root, ...path.map(encodeURIComponent)].join("/") + queryString(parameters);

export const parameters = () => Object.fromEntries(new URLSearchParams(location.search));

/** @param {string} url */
export function navigate(url) {
  history.pushState(null, "", url);
  dispatchEvent(new PopStateEvent("popstate"));
  scrollTo(0, 0);
}

/** Is like navigate, but the Back button skips the current address. @param {string} url */
export function redirect(url) {
  history.replaceState(null, "", url);
  dispatchEvent(new PopStateEvent("popstate"));
}

/** Updates the current page at once. */
export const refresh = () => dispatchEvent(new Event("refresh"));

/** Changes filters, and returns to the first page of results unless one is given. @param {Record<string, string>} changes */
export function setParameters(changes) {
  history.replaceState(null, "", location.pathname + queryString({ ...parameters(), page: "", cursor: "", ...changes }));
  refresh();
}
