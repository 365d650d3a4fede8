import { quarantineAction, scheduleWindowAction } from "./actions.js";
import { get } from "./api.js";
import { h, render } from "./dom.js";
import { bytes, compareNames, count, duration, matches, number, words } from "./format.js";
import { parameters } from "./location.js";
import { categorize } from "./map-colors.js";
import { domainOf } from "./map-layout.js";
import { laneParkingCard } from "./parking.js";
import { nodeUtilization, readingColumns, readings } from "./telemetry.js";
import { badge, card, code, empty, facts, gangLink, heading, link, muted, paged, searchBox, table, tabs } from "./widgets.js";

/** @returns {Page} */
export function nodesPage() {
  const element = h("div", { class: "stack" });
  return {
    element,
    async update(_, signal) {
      /** @type {API.GPUMap} */
      const map = await get("/v1/console/map", signal);
      const { show, search = "" } = parameters();
      const troubled = map.nodes.filter((n) => n.gpus.some((use) => map.uses[use].health));
      const nodes = (show === "problems" ? troubled : map.nodes)
        .filter((n) => matches(search, n.name, domainOf(n), n.gpu_model, n.state))
        .sort((a, b) => compareNames(a.name, b.name));
      render(element, heading("Nodes", muted(count(nodes.length, "node"))), h("section", { class: "card" },
        h("header", {}, tabs("show", { "": "All", problems: ["With problems ", muted(number(troubled.length))] }), searchBox("Name, domain, GPU or state")),
        paged(nodes, (rows) => nodeTable(rows, map) ?? empty(map.nodes.length ? "No nodes match" : "No GPU nodes"))));
    },
  };
}

/** @param {API.MapNode[]} nodes @param {API.GPUMap} map */
function nodeTable(nodes, { uses }) {
  const { of } = categorize({ nodes, uses }, "state");
  const faults = (/** @type {API.MapNode} */ n) => n.gpus.flatMap((use, i) => (uses[use].health ? `GPU ${i}: ${words(uses[use].health)}` : [])).join(", ");
  return table(nodes, (n) => n.id ?? n.name, [
    ["Node", (n) => link(n.name, ["nodes", n.id ?? n.name]), "name"],
    ["State", (n) => [badge(n.state ?? "unknown"), n.reserved_for && h("div", { class: "reason" }, `reserved for ${n.reserved_for.join(", ")}`)]],
    ["Domain", (n) => link(domainOf(n), [], { domain: domainOf(n) })],
    ["GPU model", (n) => n.gpu_model],
    ["GPUs", (n) => n.gpus.map((_, i) => h("i", { class: "swatch", title: of(n, i).label, style: `background: var(--${of(n, i).color})` }))],
    ["Allocated", (n) => `${n.gpus.filter((use) => uses[use].gang).length} / ${n.gpus.length}`, "number"],
    ["Utilization", nodeUtilization, "number"],
    ["Problem", (n) => n.why ?? faults(n), "wide"],
  ]);
}

/** @param {API.NodeResources} resources @param {keyof API.Resources} kind @param {(amount: number) => string} format */
function freeCapacity({ capacity, left, warm }, kind, format) {
  const free = `${format(left[kind])} of ${format(capacity[kind])}`;
  return warm?.[kind] ? `${free}, with ${format(warm[kind])} in warm lanes` : free;
}

/** @param {string} name @returns {Page} */
export function nodePage(name) {
  const element = h("div", { class: "stack" });
  return {
    element,
    async update(summary, signal) {
      /** @type {API.Node} */
      const node = await get(`/v1/console/nodes/${encodeURIComponent(name)}`, signal);
      const domain = (node.domains ?? []).join("/");
      render(element, heading([node.name, badge(node.state)], scheduleWindowAction(summary, node.name)),
        node.why && h("p", { class: "notice warn" }, node.why),
        facts({
          Domain: domain && link(domain, [], { domain }),
          "Reserved for": node.reserved_for?.join(", "),
          "Free GPUs": `${node.free} of ${node.gpus.length}`,
          ...readings(node.telemetry),
          "Free CPU": node.room && freeCapacity(node.room, "cpu_mhz", (mhz) => `${number(mhz)} MHz`),
          "Free memory": node.room && freeCapacity(node.room, "memory_mib", (mib) => bytes(mib * 2 ** 20)),
          "Last heartbeat": node.heard_ms < 0 ? "never" : `${duration(node.heard_ms)} ago`,
          "Driver plugin": node.plugin,
          "Nomad ID": code(node.id),
        }),
        card("GPUs", gpuTable(node, summary) ?? empty("This node reports no GPUs")),
        laneParkingCard(node.parking));
    },
  };
}

/** @param {API.Node} node @param {API.Summary} summary */
const gpuTable = (node, summary) => table(node.gpus, (g) => g.uuid, [
  ["#", (g) => g.index, "number"],
  ["GPU", (g) => h("div", {}, g.model, h("div", { class: "muted" }, code(g.uuid))), "name"],
  ["Used by", (g) => (g.gang ? gangLink(g.gang) : g.job ? h("div", {}, g.job) : muted(g.lane ? "warm lane" : "–")), "wrap"],
  ...readingColumns(node.gpus),
  ["Health", (g) => [
    badge(summary.quarantines?.some((q) => q.uuid === g.uuid) ? "quarantined" : g.healthy || g.job ? "healthy" : "unhealthy"),
    !!g.faults_24h && muted(` ${count(g.faults_24h, "fault")} in 24h`),
    g.reason && h("div", { class: "reason" }, g.reason),
  ], "wide"],
  ["", (g) => quarantineAction(g.uuid, summary), "actions"],
]);
