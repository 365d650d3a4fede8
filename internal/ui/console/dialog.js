import { messageOf } from "./api.js";
import { byId, h } from "./dom.js";
import { refresh } from "./location.js";
import { button } from "./widgets.js";

const toastMillis = 6000;

/** A request can end after a sign-out. Its outcome must then neither show nor reset the sign-in form. */
const signedOut = () => Boolean(document.getElementById("secret"));

/** @param {string} text @param {string} [tone] */
export function toast(text, tone) {
  if (signedOut()) return;
  const message = h("p", { class: tone }, text);
  byId("toast").replaceChildren(message);
  setTimeout(() => message.remove(), toastMillis);
}

/** Shows the outcome of an action, and then its effect. @param {string} text @param {string} [tone] */
export function report(text, tone) {
  toast(text, tone);
  if (!signedOut()) refresh();
}

export const closeDialogs = () => document.querySelectorAll("dialog").forEach((dialog) => dialog.remove());

/** Removes all dialogs, toasts and frames of downloads, which may describe what a token saw. */
export function closeOverlays() {
  closeDialogs();
  document.querySelectorAll("iframe").forEach((frame) => frame.remove());
  byId("toast").replaceChildren();
}

/** @param {string} label @param {Child[]} control */
export const field = (label, ...control) => h("label", { class: "field" }, label, control);

/**
 * Opens a modal dialog. If its action fails, it stays open and shows why.
 * @param {string} title @param {Child} body
 * @param {{label: string, style?: string, done: string, run: () => Promise<unknown>}} [action]
 */
export function openDialog(title, body, action) {
  const error = h("p", { class: "notice bad", role: "alert" });
  const confirm = h("button", { type: "submit", class: action?.style ?? "primary" }, action?.label);
  const dialog = h("dialog", { "aria-label": title });
  const form = h("form", {}, h("h2", {}, title), body, error, h("footer", { class: "row" }, button("Close", () => dialog.close()), action && confirm));
  dialog.onclose = () => dialog.remove();
  form.onsubmit = async (event) => {
    event.preventDefault();
    if (!action) return;
    confirm.disabled = true;
    try {
      await action.run();
      dialog.close();
      report(action.done);
    } catch (failure) {
      error.textContent = messageOf(failure);
      confirm.disabled = false;
      if (!signedOut()) refresh(); // which leads to the sign-in form if the token was revoked
    }
  };
  dialog.append(form);
  document.body.append(dialog);
  dialog.showModal();
}
