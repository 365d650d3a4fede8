import { h, render } from "./dom.js";
import { duration, hours, number, percent } from "./format.js";
import { bar, card, empty, heading, link, muted, paged, table } from "./widgets.js";

/** @returns {Page} */
export function sharesPage() {
  const element = h("div", { class: "stack" });
  return {
    element,
    update({ shares }) {
      const { organizations = [] } = shares;
      const scale = Math.max(...[...organizations, ...shares.tenants].flatMap((t) => [t.running, t.entitled]));
      const tenants = shares.tenants.toSorted((a, b) => Number(!a.organization) - Number(!b.organization) || (a.organization ?? "").localeCompare(b.organization ?? ""));
      render(element,
        heading("Shares", muted(`${number(shares.running)} of ${number(shares.capacity)} GPUs allocated, ${percent(shares.goodput ?? 0)} goodput`)),
        organizations.length > 0 && card("Organizations", table(organizations, (o) => o.name, [["Organization", (o) => o.name], ...shareColumns(scale)]),
          muted("GPUs are divided among organizations first, then among their tenants.")),
        card("Tenants", paged(tenants, (rows) => tenantTable(rows, scale, organizations.length > 0) ?? empty("No tenants yet", "A tenant appears with its first gang.")),
          muted("The mark is the tenant's fair share at the current demand.")),
        card("Tiers", tierTable(shares.tiers)));
    },
  };
}

/** @param {API.TenantShare[]} tenants @param {number} scale @param {boolean} organized */
const tenantTable = (tenants, scale, organized) => table(tenants, (t) => t.name, [
  ["Tenant", (t) => link(t.name, ["gangs"], { tenant: t.name })],
  organized && ["Organization", (t) => t.organization ?? "–"],
  ...shareColumns(scale),
]);

/** @param {number} scale @returns {[string, (share: API.TenantShare) => Child, string][]} */
const shareColumns = (scale) => [
  ["Use against entitlement", (t) => bar(t.running, scale, t.entitled), "wide"],
  ["GPUs", (t) => number(t.running), "number"],
  ["Entitled", (t) => number(t.entitled), "number"],
  ["Guaranteed", (t) => (t.guaranteed ? number(t.guaranteed) : "–"), "number"],
  ["Quota", (t) => (t.max_gpus ? number(t.max_gpus) : "–"), "number"],
  ["Weight", (t) => t.weight, "number"],
  ["Queued gangs", (t) => number(t.waiting), "number"],
  ["Queued GPUs", (t) => number(t.wanted), "number"],
  ["GPU-hours", (t) => hours(t.gpu_ms), "number"],
];

/** @param {API.TierShare[]} tiers */
const tierTable = (tiers) => table(tiers, (t) => t.name, [
  ["Tier", (t) => link(t.name, ["gangs"], { tier: t.name }), "wide"],
  ["Priority", (t) => t.priority, "number"],
  ["GPUs", (t) => number(t.running), "number"],
  ["Queued gangs", (t) => number(t.waiting), "number"],
  ["Oldest", (t) => (t.oldest_ms ? duration(t.oldest_ms) : "–"), "number"],
  ["Median wait", (t) => (t.starts ? duration(t.median_wait_ms ?? 0) : "–"), "number"],
  ["Target", (t) => (t.target_wait_ms ? duration(t.target_wait_ms) : "–"), "number"],
  ["Target met", (t) => (t.target_wait_ms ? percent(t.met ?? 0, t.first_steps ?? 0) : "–"), "number"],
  ["Warm starts", (t) => percent(t.warm_attempts ?? 0, t.attempts ?? 0), "number"],
  ["Median to first step", (t) => (t.median_first_step_ms ? duration(t.median_first_step_ms) : "–"), "number"],
]);
