import { gangActions, isPending } from "./actions.js";
import { get } from "./api.js";
import { h, render } from "./dom.js";
import { count, duration, number, words } from "./format.js";
import { parameters } from "./location.js";
import { historyReader, historyTable } from "./page-history.js";
import { meanUtilization, readings } from "./telemetry.js";
import { isVideoID, toGangID } from "./video-id.js";
import { choice, code, empty, gangBadge, gangLink, heading, link, menu, muted, pager, progress, relative, searchBox, table, tabs } from "./widgets.js";

/** @returns {Page} */
export function gangsPage() {
  const element = h("div", { class: "stack" });
  const readHistory = historyReader();
  return {
    element,
    async update(summary, signal) {
      const phase = choice("phase", ["", "pending", "placed", "finished", "history"]);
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
      "": "All", pending: counted("Queued", gangs.pending), placed: counted("Running", gangs.placed), finished: counted("Finished", gangs.finished), history: "History",
    }),
    h("div", { class: "row" },
      searchBox(phase === "history" ? "Start of the ID, or label=value" : "ID, model, template or state"),
      !tenant && menu("tenant", "All tenants", shares.tenants.map((t) => t.name)),
      menu("tier", "All tiers", shares.tiers.map((t) => t.name)),
      phase !== "history" && menu("code", "All reasons", Object.keys(gangs.reasons), words)));
}

/** @param {API.GangRow[]} gangs @param {string} phase @param {API.Summary} summary */
function gangTable(gangs, phase, summary) {
  const queue = phase === "" || phase === "pending";
  return table(gangs, (g) => g.id, [
    queue && ["#", (g) => g.position && muted(number(g.position)), "number"],
    ["Gang", (g) => gangLink(g.id)],
    ["State", gangBadge],
    !summary.tenant && ["Tenant", (g) => g.tenant],
    ["Tier", (g) => g.tier],
    !queue && ["Model", (g) => g.model],
    ["GPUs", (g) => number(g.gpus), "number"],
    phase !== "pending" && ["Utilization", utilization, "number"],
    ["Since", (g) => g.since_ms > 0 && relative(g.since_ms, summary.now_ms), "time"],
    queue && ["Expected start", (g) => (g.starts_ms ? relative(g.starts_ms, summary.now_ms) : isPending(g) && h("span", { class: "muted", title: "No forecast" }, "–")), "time"],
    ["Progress or reason", (g) => (g.steps ? progress(g.step ?? 0, g.steps) : g.reason), "wide"],
    ["", (g) => gangActions(g, summary), "actions"],
  ]);
}

/** @param {API.GangRow} gang */
const utilization = (gang) => (gang.idle_ms
  ? h("span", { class: "alarm" }, `idle ${duration(gang.idle_ms)}`)
  : readings(gang.telemetry).Utilization || meanUtilization(gang.utilization));

/** Leads to a video that was searched for, since it may have no gang. */
function videoLink() {
  const id = parameters().search?.trim() ?? "";
  return isVideoID(id) ? empty("No gang of this video is listed here", link("Open the video", ["gangs", id])) : null;
}

/** @param {string} phase */
function noGangs(phase) {
  const { search, tenant, tier, code: reason } = parameters();
  if (search || tenant || tier || reason) {
    return empty("No gangs match", link("Clear the filters", ["gangs"], { phase }), ", or ", link("search the history", ["gangs"], { phase: "history", search, tenant, tier }));
  }
  return empty(phase === "pending" ? "The queue is empty" : "No gangs", "Submit one with ", code("gangd submit FILE"), ".");
}
