import { deleteWindowAction, quarantineAction, scheduleWindowAction } from "./actions.js";
import { h, render } from "./dom.js";
import { dateTime, duration } from "./format.js";
import { badge, card, code, empty, gangLink, heading, link, muted, paged, relative, table } from "./widgets.js";

/** @returns {Page} */
export function maintenancePage() {
  const element = h("div", { class: "stack" });
  return {
    element,
    update: (summary) => render(element, heading("Maintenance", scheduleWindowAction(summary)),
      card("Windows", windowTable(summary) ?? empty("No maintenance is scheduled")),
      (summary.windows ?? []).map((w) => obstacleCard(w, summary)),
      card("Quarantined GPUs", paged(summary.quarantines ?? [], (rows) =>
        quarantineTable(rows, summary) ?? empty("No quarantined GPUs", "Operators can quarantine a GPU on its node's page.")))),
  };
}

/** @param {API.Summary} summary */
const windowTable = (summary) => table(summary.windows, (w) => w.name, [
  ["Name", (w) => w.name],
  ["State", (w) => badge(w.from_ms <= summary.now_ms ? "active" : "scheduled")],
  ["From", (w) => [dateTime(w.from_ms), " ", muted(relative(w.from_ms, summary.now_ms))]],
  ["Duration", (w) => duration(w.until_ms - w.from_ms)],
  ["Covers", (w) => (w.domain ? `${w.level} ${w.domain}` : w.node_names?.join(", ") ?? "the whole cluster"), "wide"],
  ["Reserved for", admittedTenants, "wide"],
  ["", (w) => deleteWindowAction(w.name, summary), "actions"],
]);

/** @param {API.Window} w */
function admittedTenants({ tenants, unknown_tenants: unknown }) {
  if (!tenants) return muted("nobody");
  return tenants.map((name) => (unknown?.includes(name) ? `${name} (unknown tenant)` : name)).join(", ");
}

/** @param {API.Window} w @param {API.Summary} summary */
const obstacleCard = (w, summary) => w.obstacles && card(`Running gangs in the way of ${w.name}`, [
  obstacleTable(w.obstacles, summary),
  w.more_obstacles ? h("p", {}, muted(`and ${w.more_obstacles} more`)) : null,
]);

/** @param {API.WindowObstacle[]} obstacles @param {API.Summary} summary */
const obstacleTable = (obstacles, summary) => table(obstacles, (o) => o.id, [
  ["Gang", (o) => gangLink(o.id)],
  ["Tenant", (o) => o.tenant],
  ["GPUs", (o) => o.gpus, "number"],
  ["Unsaved work", (o) => duration(o.unsaved_ms)],
  ["Ends", (o) => (o.end_ms ? relative(o.end_ms, summary.now_ms) : muted("unknown")), "time"],
  ["If its GPUs are needed", (o) => (o.preemptible ? "It loses its work" : "It keeps them (not preemptible)"), "wide"],
]);

/** @param {API.Quarantine[]} quarantines @param {API.Summary} summary */
const quarantineTable = (quarantines, summary) => table(quarantines, (q) => q.uuid, [
  ["GPU", (q) => (q.node ? [link(q.node, ["nodes", q.node]), `, GPU ${q.index}`] : muted("on no known node"))],
  ["UUID", (q) => code(q.uuid)],
  ["Since", (q) => relative(q.since_ms, summary.now_ms), "time"],
  ["Reason", (q) => [q.why, q.gang && [" (", gangLink(q.gang), ")"]], "wide"],
  ["", (q) => quarantineAction(q.uuid, summary), "actions"],
]);
