// The cells that the tables of gangs share.

import { isPending } from "./actions.js";
import { h } from "./dom.js";
import { commandLine, labelText, submitterText } from "./format.js";
import { gangBadge, progress } from "./widgets.js";

/** A second line in a cell. It is cut off if it is long, and a tooltip has all of it. @param {string} text */
const detail = (text) => text && h("div", { class: "detail", title: text }, text);

/** What tells a gang from others of its name. @param {Child} link @param {API.GangBase} gang */
export const nameCell = (link, gang) => h("div", {}, link, detail(labelText(gang.labels)), detail(commandLine(gang)));

/** @param {API.GangBase} gang */
export const tenantCell = (gang) => h("div", {}, gang.tenant, detail(submitterText(gang)));

/** The state, with the attempt unless the gang is in its first. @param {API.GangBase} gang */
export function stateCell(gang) {
  const attempt = (gang.attempt ?? 0) + (isPending(gang) ? 1 : 0);
  return [gangBadge(gang), attempt > 1 && detail(`${isPending(gang) ? "for attempt" : "attempt"} ${attempt}`)];
}

/** @param {{step?: number, steps?: number} | undefined} steps @param {(string | undefined)[]} reasons */
export const progressCell = (steps, ...reasons) => [
  !!steps?.steps && progress(steps.step ?? 0, steps.steps),
  reasons.map((reason) => reason && h("div", { class: "reason", title: reason }, reason)),
];
