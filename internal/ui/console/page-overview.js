import { get } from "./api.js";
import { h, render } from "./dom.js";
import { count, duration, matches, number, percent, words } from "./format.js";
import { progressCell, stateCell } from "./gang-cells.js";
import { parameters, setParameters } from "./location.js";
import { GPUMap } from "./map.js";
import { categorize, isFaulty } from "./map-colors.js";
import { domainOf } from "./map-layout.js";
import { toGangID } from "./video-id.js";
import { bar, button, card, choice, code, empty, figures, gangLink, link, muted, relative, searchBox, table, tabs } from "./widgets.js";

const maxRows = 8;

/** @returns {Page} */
export function overviewPage() {
  const [top, controls, legend, bottom] = ["stack", "row", "legend", "stack"].map((style) => h("div", { class: style }));
  const view = new GPUMap();
  return {
    element: h("div", { class: "stack" }, top, card("GPU map", [legend, view.element], controls), bottom),
    close: () => view.close(),
    async update(summary, signal) {
      /** @type {API.GPUMap} */
      const whole = await get("/v1/console/map", signal);
      /** @type {API.GangPage | undefined} */
      const restarted = summary.gangs.restarted ? await get("/v1/console/gangs", signal, { phase: "restarted" }) : undefined;
      const { domain, only, search = "" } = parameters();
      const map = { ...whole, nodes: whole.nodes.filter((n) => !domain || `${domainOf(n)}/`.startsWith(`${domain}/`)) };
      const modes = { tenant: "Tenant", model: "Model", state: "State", utilization: "Utilization", ...(summary.tenant ? {} : { health: "Health" }) };
      const mode = choice("color", Object.keys(modes));
      const categories = categorize(map, mode);
      const selected = categories.legend.find((c) => c.key === only);
      const gangSearch = toGangID(search);
      const found = map.uses.map((use) => matches(gangSearch, use.gang, use.tenant, use.model));

      render(top, headline(summary, whole), conditions(summary));
      render(controls, domain && button(`Zoom out of ${domain}`, () => setParameters({ domain: "" })),
        searchBox("Find a gang, tenant or node"), tabs("color", modes, { only: "" }));
      render(legend, map.nodes.length ? categories.legend.map((c) => legendEntry(c, c === selected)) : noNodes(summary, domain));
      render(bottom, restarted && restarts(restarted, summary), h("div", { class: "pair" }, tenants(summary), reasons(summary), validation(summary)));
      view.show({
        map, levels: summary.levels ?? [], categories, utilization: mode === "utilization",
        highlighted: (node, gpu) => (!selected || categories.of(node, gpu) === selected) && (found[node.gpus[gpu]] || matches(search, node.name)),
      });
    },
  };
}

/** @param {import("./map-colors.js").Category} category @param {boolean} selected */
const legendEntry = ({ key, label, color, gpus }, selected) =>
  h("button", { "data-key": key, "aria-pressed": String(selected), onclick: () => setParameters({ only: selected ? "" : key }) },
    h("i", { class: "swatch", style: `background: var(--${color})` }), label, " ", muted(number(gpus)));

/** @param {API.Summary} summary @param {string} [domain] */
function noNodes(summary, domain) {
  if (domain) return empty(`No nodes in ${domain}`);
  if (summary.tenant) return empty("None of your gangs has GPUs", "The nodes that run them will appear here.");
  return empty("No GPU nodes", "Nomad clients appear here once they run gangd's plugins. If one is missing, run ", code("gangd doctor"), ".");
}

/** @param {API.Summary} summary @param {API.GPUMap} map */
function headline({ shares, gangs, tenant, now_ms: now }, { nodes, uses }) {
  const own = shares.tenants[0];
  const activity = tenant ? own?.activity : shares.activity;
  const ready = nodes.filter((n) => n.state === "ready").length;
  const faulty = nodes.flatMap((n) => n.gpus.filter((use) => isFaulty(uses[use]))).length;
  const problems = [ready < nodes.length && `${number(nodes.length - ready)} not ready`, faulty && count(faulty, "unhealthy GPU")].filter(Boolean).join(", ");
  return figures([
    tenant
      ? ["Your GPUs", number(own?.running ?? 0), `entitled to ${number(own?.entitled ?? 0)}`]
      : ["GPUs allocated", percent(shares.running, shares.capacity), `${number(shares.running)} of ${number(shares.capacity)} usable`],
    shares.goodput_window_ms
      ? ["Cluster goodput", percent(shares.goodput ?? 0), `over the last ${duration(shares.goodput_window_ms)}`]
      : ["Cluster goodput", "–", "not measured yet"],
    activity?.measured_gpus
      ? [tenant ? "Your utilization" : "GPU utilization", percent(activity.busy_gpus, activity.measured_gpus), activity.idle_gpus
        ? h("span", { class: "alarm" }, link(`${count(activity.idle_gpus, "GPU")} in idle gangs`, [], { color: "utilization", only: "idle" }))
        : "of allocated GPUs"]
      : ["GPU utilization", "–", "no samples from gangs"],
    ["Running gangs", link(number(gangs.placed), ["gangs"], { phase: "placed" }), `${number(gangs.finished)} recently finished`],
    ["Queued gangs", link(number(gangs.pending), ["gangs"], { phase: "pending" }),
      [count(gangs.pending_gpus, "GPU"), gangs.oldest_ms && `, oldest ${duration(now - gangs.oldest_ms)}`]],
    tenant
      ? ["Free GPUs", number(shares.free), `of ${number(shares.capacity)} usable`]
      : ["Nodes ready", link(number(ready), ["nodes"]), problems ? h("span", { class: "alarm" }, link(problems, ["nodes"], { show: "problems" })) : "no problems"],
  ]);
}

/** @param {API.Summary} summary */
function conditions({ conditions = [] }) {
  const shown = 3;
  return conditions.length > 0 && h("div", { class: "notice warn" },
    conditions.slice(0, shown).map((c) => h("p", {}, h("strong", {}, c.where, ": "), c.problem, c.do && `; ${c.do}`)),
    conditions.length > shown && h("p", {}, code("gangd doctor"), ` lists ${conditions.length - shown} more.`));
}

/** @param {API.GangPage} list @param {API.Summary} summary */
const restarts = ({ gangs, total }, summary) => total > 0 && card("Preemptions and restarts", table(gangs.slice(0, maxRows), (g) => g.id, [
  ["Gang", (g) => gangLink(g.id), "name"],
  ["State", stateCell],
  !summary.tenant && ["Tenant", (g) => h("div", {}, g.tenant), "owner"],
  ["Stopped", (g) => g.interrupted_ms && relative(g.interrupted_ms, summary.now_ms), "time"],
  ["Reason", (g) => progressCell(undefined, g.last_attempt ?? g.reason), "wide"],
]), link(total > maxRows ? `All ${number(total)}` : "Open the list", ["gangs"], { phase: "restarted" }));

/** @param {API.Summary} summary */
function tenants({ shares }) {
  const active = shares.tenants.filter((t) => t.running || t.waiting).sort((a, b) => b.running - a.running).slice(0, maxRows);
  const scale = Math.max(...active.flatMap((t) => [t.running, t.entitled]));
  return card("Largest tenants", table(active, (t) => t.name, [
    ["Tenant", (t) => link(t.name, ["gangs"], { tenant: t.name })],
    ["Use against entitlement", (t) => bar(t.running, scale, t.entitled), "wide"],
    ["GPUs", (t) => number(t.running), "number"],
    ["Entitled", (t) => number(t.entitled), "number"],
  ]) ?? empty("No active tenants", "Submit a gang with ", code("gangd submit FILE"), "."), link("All shares", ["shares"]));
}

/** @param {API.Summary} summary */
function reasons({ gangs }) {
  return card("Why gangs wait", table(Object.entries(gangs.reasons).sort((a, b) => b[1] - a[1]).slice(0, maxRows), ([reason]) => reason, [
    ["Reason", ([reason]) => link(words(reason), ["gangs"], { phase: "pending", code: reason })],
    ["Share of the queue", ([, n]) => bar(n, gangs.pending), "wide"],
    ["Gangs", ([, n]) => number(n), "number"],
  ]) ?? empty("The queue is empty"), link("Open the queue", ["gangs"], { phase: "pending" }));
}

/** @param {API.Summary} summary */
const validation = ({ validating }) => validating && card("Videos in validation", table(Object.entries(validating), ([phase]) => phase, [
  ["Phase", ([phase]) => words(phase)],
  ["Videos", ([, videos]) => number(videos), "number"],
]));
