// The buttons that change the cluster. Each is absent for roles that may not use it.

import { gangPath, messageOf, send } from "./api.js";
import { field, openDialog, report } from "./dialog.js";
import { h } from "./dom.js";
import { button, code } from "./widgets.js";

/** @param {{state: string}} gang */
export const isPending = (gang) => ["queued", "reserved"].includes(gang.state);

/** @param {{state: string}} gang */
export const isFinished = (gang) => ["succeeded", "failed", "cancelled"].includes(gang.state);

/** @param {string} path @param {string} done */
const post = (path, done) => send("POST", path).then(() => report(done), (error) => report(messageOf(error), "bad"));

/** @param {"gang" | "array"} kind @param {string} id @param {string} path */
const cancelButton = (kind, id, path) => button("Cancel", () =>
  openDialog(`Cancel this ${kind}?`, h("p", {}, code(id), " will stop and give up its GPUs. This cannot be undone."),
    { label: `Cancel ${kind}`, style: "danger", done: `Cancelled ${id}`, run: () => send("POST", path) }));

/** @param {API.GangBase} gang @param {API.Summary} summary */
export function gangActions(gang, { role }) {
  const [label, verb, done] = gang.held ? ["Release", "release", "Released"] : ["Hold", "hold", "Held"];
  return role !== "viewer" && !isFinished(gang) && [
    isPending(gang) && h("button", { onclick: () => post(gangPath(gang.id, verb), `${done} ${gang.id}`) }, label),
    cancelButton("gang", gang.id, gangPath(gang.id, "cancel")),
  ];
}

/** @param {API.GangArray} array @param {API.Summary} summary */
export function arrayActions(array, { role }) {
  const path = `/v1/arrays/${encodeURIComponent(array.id)}`;
  return role !== "viewer" && !isFinished(array) && [
    button("Hold", () => post(`${path}/hold`, `Held ${array.id}`)),
    button("Release", () => post(`${path}/release`, `Released ${array.id}`)),
    cancelButton("array", array.id, `${path}/cancel`),
  ];
}

/** @param {string} uuid @param {API.Summary} summary */
export function quarantineAction(uuid, { role, quarantines }) {
  if (role !== "operator") return null;
  const path = `/v1/quarantine/${encodeURIComponent(uuid)}`;
  if (quarantines?.some((q) => q.uuid === uuid)) {
    return button("Release", () => openDialog("Release this GPU?", h("p", {}, "Gangs can be placed on ", code(uuid), " again at once."),
      { label: "Release GPU", done: "GPU released", run: () => send("DELETE", path) }));
  }
  return button("Quarantine", () => {
    const why = h("input", { required: true, maxlength: 200 });
    openDialog("Quarantine this GPU?", [h("p", {}, code(uuid), " takes no new work until you release it. A gang that is using it continues."), field("Reason", why)],
      { label: "Quarantine GPU", style: "danger", done: "GPU quarantined", run: () => send("PUT", path, { why: why.value }) });
  });
}

/** @param {string} name */
const windowPath = (name) => `/v1/maintenance/${encodeURIComponent(name)}`;

/** @param {string} name @param {API.Summary} summary */
export const deleteWindowAction = (name, { role }) => role === "operator" && button("Delete", () =>
  openDialog("Delete this window?", h("p", {}, "The nodes of ", code(name), " will take all gangs again."),
    { label: "Delete window", style: "danger", done: `Deleted ${name}`, run: () => send("DELETE", windowPath(name)) }));

/** @param {API.Summary} summary @param {string} [node] */
export const scheduleWindowAction = (summary, node) => summary.role === "operator" && button("Schedule maintenance", () => windowDialog(summary, node), "primary");

/** @param {number} at */
function localTimeInput(at) {
  const local = new Date(at - new Date(at).getTimezoneOffset() * 60_000);
  return h("input", { type: "datetime-local", required: true, value: local.toISOString().slice(0, 16) });
}

/** @param {API.Summary} summary @param {string} [node] */
function windowDialog({ levels = [], windows, now_ms: now }, node) {
  const hour = 3_600_000;
  const name = h("input", { required: true, placeholder: "firmware-update" });
  const scope = h("select", {}, h("option", { value: "" }, "Nodes"), levels.map((level) => h("option", { value: level }, `One ${level}`)),
    h("option", { value: "*" }, "The whole cluster"));
  // An empty list of nodes would mean the whole cluster.
  const target = h("input", { required: true, pattern: ".*[^\\s,].*", value: node });
  scope.onchange = () => (target.disabled = scope.value === "*");
  const [from, until] = [localTimeInput(now + hour), localTimeInput(now + 2 * hour)];
  const tenants = h("input", { name: "tenants", placeholder: "none" });
  const run = () => {
    if (windows?.some((w) => w.name === name.value)) throw new Error(`A window named ${name.value} already exists.`);
    const covered = scope.value ? { level: scope.value, domain: target.value.trim() } : { nodes: target.value.match(/[^\s,]+/g) };
    const times = { from_ms: Date.parse(from.value), until_ms: Date.parse(until.value) };
    return send("PUT", windowPath(name.value), { ...times, tenants: tenants.value.match(/[^\s,]+/g) ?? undefined, ...(target.disabled ? {} : covered) });
  };
  openDialog("Schedule maintenance or a reservation", [
    h("p", {}, "Gangs start on these nodes only if they should end in time. When the window begins, gangs that can checkpoint move away. The others keep running, so drain the nodes before you work on them."),
    field("Name", name),
    h("div", { class: "pair" }, field("Scope", scope), field("Node names, or domain", target), field("From (local time)", from), field("Until", until)),
    field("Reserve for tenants (optional)", tenants),
    h("p", {}, "With tenants, the nodes stay in service for them. Other gangs save and leave in time. One that cannot save loses its work once those tenants need its GPUs."),
  ], { label: "Schedule", done: "Window scheduled", run });
}
