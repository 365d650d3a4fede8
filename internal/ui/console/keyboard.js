import { openDialog } from "./dialog.js";
import { h } from "./dom.js";
import { href, navigate } from "./location.js";
import { sectionsFor } from "./routes.js";

let afterG = false;

/** @param {API.Summary} summary */
export function showShortcuts(summary) {
  const shortcuts = [
    ...sectionsFor(summary).map((s) => [`g ${s.key}`, s.title]),
    ["/", "Search"], ["j k", "Next or previous row"], ["← ↑ → ↓", "Move on the map"], ["Enter", "Open"], ["Esc", "Leave a field or dialog"],
  ];
  openDialog("Keyboard shortcuts", h("dl", { class: "pair" },
    shortcuts.map(([keys, effect]) => [h("dt", {}, keys.split(" ").map((key) => h("kbd", {}, key))), h("dd", {}, effect)])));
}

/** @param {number} step */
function moveRow(step) {
  const rows = [...document.querySelectorAll("tbody tr:has(a)")];
  rows[rows.findIndex((row) => row.contains(document.activeElement)) + step]?.querySelector("a")?.focus();
}

/** @param {KeyboardEvent} event @param {API.Summary} summary */
export function handleKey(event, summary) {
  const { key, target } = event;
  if (event.ctrlKey || event.metaKey || event.altKey || document.querySelector("dialog[open]")) return;
  if (target instanceof HTMLInputElement || target instanceof HTMLSelectElement) {
    if (key === "Escape") target.blur();
    return;
  }
  const section = afterG && sectionsFor(summary).find((s) => s.key === key);
  afterG = key === "g" && !section;
  if (section) navigate(href([section.path]));
  else if (key === "/") document.querySelector("input")?.focus();
  else if (key === "?") showShortcuts(summary);
  else if (key === "j" || key === "k") moveRow(key === "j" ? 1 : -1);
  else return;
  event.preventDefault();
}
