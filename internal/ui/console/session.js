// The top bar, and signing in and out.

import { token } from "../token.js";
import { field } from "./dialog.js";
import { byId, h, render } from "./dom.js";
import { showShortcuts } from "./keyboard.js";
import { href, refresh } from "./location.js";
import { currentPath, sectionsFor } from "./routes.js";
import { button, code, muted } from "./widgets.js";

const signOut = () => dispatchEvent(new Event("signout"));

/** @param {API.Summary | undefined} summary @param {boolean} live */
export function showBar(summary, live) {
  render(byId("sections"), summary && [
    sectionsFor(summary).map((s) => h("a", { href: href([s.path]), "aria-current": s.path === currentPath()[0] && "page" }, s.title)),
    summary.videos && summary.role !== "viewer" && h("a", { href: "/ui/" }, "Videos"),
  ]);
  render(byId("session"), summary && [
    h("span", { class: live ? "live" : "live stale" }, live ? "Live" : "Reconnecting"),
    h("span", {}, summary.tenant ? `tenant ${summary.tenant}` : summary.role),
    h("button", { "aria-label": "Keyboard shortcuts", onclick: () => showShortcuts(summary) }, "?"),
    token.get() && button("Sign out", signOut),
  ]);
}

/** @param {string} problem why the last token was rejected, or empty. If that token is kept, the form offers the video page. */
export function showSignIn(problem) {
  // A header can carry only visible ASCII.
  const secret = h("input", { id: "secret", type: "password", required: true, autocomplete: "off", pattern: "\\s*[!-~]+\\s*" });
  const form = h("form", { class: "card sign-in" }, h("h1", {}, "Sign in"), field("Access token", secret),
    h("p", { class: "notice bad", role: "alert" }, problem), h("button", { class: "primary" }, "Sign in"),
    token.get() && h("p", { class: "row" }, h("a", { href: "/ui/" }, "Go to the video page"), button("Sign out", signOut)),
    muted("An operator creates tokens with ", code("gangd token create"), ". Yours is kept until you sign out or close this tab."));
  form.onsubmit = (event) => {
    event.preventDefault();
    token.set(secret.value.trim());
    refresh();
  };
  byId("page").replaceChildren(form);
  secret.focus();
}
