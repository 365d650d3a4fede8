import { messageOf } from "./api.js";
import { byId, h } from "./dom.js";
import { refresh } from "./location.js";
import { button } from "./widgets.js";

const toastMillis = 6000;

/** @param {string} text @param {string} [tone] */
export function toast(text, tone) {
  const message = h("p", { class: tone }, text);
  byId("toast").replaceChildren(message);
  setTimeout(() => message.remove(), toastMillis);
}

/** Removes all dialogs and toasts, which may describe what a token saw. */
export function closeOverlays() {
  document.querySelectorAll("dialog").forEach((dialog) => dialog.remove());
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
      toast(action.done);
      refresh();
    } catch (failure) {
      error.textContent = messageOf(failure);
      confirm.disabled = false;
    }
  };
  dialog.append(form);
  document.body.append(dialog);
  dialog.showModal();
}
