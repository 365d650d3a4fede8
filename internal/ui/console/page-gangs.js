import { gangActions } from "./actions.js";
import { get } from "./api.js";
import { h, render } from "./dom.js";
import { count, duration, number, submitterText, words } from "./format.js";
import { nameCell, progressCell, stateCell, tenantCell } from "./gang-cells.js";
import { parameters } from "./location.js";
import { historyReader, historyTable } from "./page-history.js";
import { meanUtilization, readings } from "./telemetry.js";
import { isVideoID, toGangID } from "./video-id.js";
import { choice, code, empty, gangLink, heading, link, menu, muted, pager, relative, searchBox, table, tabs } from "./widgets.js";

/** @returns {Page} */
export function gangsPage() {
  const element = h("div", { class: "stack" });
  const readHistory = historyReader();
  return {
    element,
    async update(summary, signal) {
      const phase = choice("phase", ["", "pending", "placed", "finished", "restarted", "history"]);
      if (phase === "history") {
        const history = await readHistory(signal);
        render(element, heading("Gangs"), h("section", { class: "card" }, filters(summary, phase), (!history.gangs.length && videoLink()) || historyTable(history, summary)));
        return;
      }
      /** @type {API.GangPage} */
      const list = await get("/v1/console/gangs", signal, { ...parameters(), phase, search: toGangID(parameters().search ?? "") });
      render(element, heading("Gangs", muted(count(list.total, "gang"))), h("section", { class: "card" },
        filters(summary, phase), gangTable(list.gangs, phase, summary) ?? videoLink() ?? noGangs(phase), pager(list.page, list.page_size, list.total)));
    },
  };
}

/** @param {API.Summary} summary @param {string} phase */
function filters({ gangs, shares, tenant }, phase) {
  /** @param {string} label @param {number} n */
  const counted = (label, n) => [label, " ", muted(number(n))];
  return h("header", {},
    tabs("phase", {
      "": "All", pending: counted("Queued", gangs.pending), placed: counted("Running", gangs.placed), finished: counted("Finished", gangs.finished),
      restarted: counted("Restarted", gangs.restarted), history: "History",
    }),
    h("div", { class: "row" },
      searchBox(phase === "history" ? "Start of the ID, or label=value" : "ID, model, state or label=value"),
      !tenant && menu("tenant", "All tenants", shares.tenants.map((t) => t.name)),
      menu("tier", "All tiers", shares.tiers.map((t) => t.name)),
      phase !== "history" && menu("code", "All reasons", Object.keys(gangs.reasons), words)));
}

/** @param {API.GangRow[]} gangs @param {string} phase @param {API.Summary} summary */
function gangTable(gangs, phase, summary) {
  return table(gangs, (g) => g.id, [
    gangs.some((g) => g.position) && ["#", (g) => g.position && muted(number(g.position)), "number"],
    ["Gang", (g) => nameCell(gangLink(g.id), g), "name"],
    ["State", stateCell],
    [summary.tenant ? "Submitter" : "Tenant", (g) => (summary.tenant ? h("div", {}, submitterText(g)) : tenantCell(g)), "owner"],
    ["Tier", (g) => g.tier],
    (phase === "placed" || phase === "finished") && ["Model", (g) => g.model && h("div", {}, g.model), "owner"],
    ["GPUs", (g) => [number(g.gpus), utilization(g)], "number"],
    ["Since", (g) => g.since_ms > 0 && relative(g.since_ms, summary.now_ms), "time"],
    ["Progress or reason", (g) => progressCell(g, g.reason, g.last_attempt), "wide"],
    ["", (g) => gangActions(g, summary), "actions"],
  ]);
}

/** @param {API.GangRow} gang */
function utilization(gang) {
  if (gang.idle_ms) return h("div", { class: "detail alarm" }, `idle ${duration(gang.idle_ms)}`);
  const busy = readings(gang.telemetry).Utilization || meanUtilization(gang.utilization);
  return busy && h("div", { class: "detail" }, `${busy} busy`);
}

/** Leads to a video that was searched for, since it may have no gang. */
function videoLink() {
  const id = parameters().search?.trim().toLowerCase() ?? "";
  return isVideoID(id) ? empty("No gang of this video is listed here", link("Open the video", ["gangs", id])) : null;
}

/** @param {string} phase */
function noGangs(phase) {
  const { search, tenant, tier, code: reason } = parameters();
  if (search || tenant || tier || reason) {
    return empty("No gangs match", link("Clear the filters", ["gangs"], { phase }), ", or ", link("search the history", ["gangs"], { phase: "history", search, tenant, tier }));
  }
  if (phase === "restarted") return empty("No recent gang was preempted or restarted");
  return empty(phase === "pending" ? "The queue is empty" : "No gangs", "Submit one with ", code("gangd submit FILE"), ".");
}
