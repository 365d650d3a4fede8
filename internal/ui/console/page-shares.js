import { h, render } from "./dom.js";
import { duration, hours, number, percent } from "./format.js";
import { bar, card, empty, heading, link, muted, paged, table } from "./widgets.js";

/** @returns {Page} */
export function sharesPage() {
  const element = h("div", { class: "stack" });
  return {
    element,
    update({ shares }) {
      const scale = Math.max(...shares.tenants.flatMap((t) => [t.running, t.entitled]));
      render(element,
        heading("Shares", muted(`${number(shares.running)} of ${number(shares.capacity)} GPUs allocated, ${percent(shares.goodput ?? 0)} goodput`)),
        card("Tenants", paged(shares.tenants, (rows) => tenantTable(rows, scale) ?? empty("No tenants yet", "A tenant appears with its first gang.")),
          muted("The mark is the tenant's fair share at the current demand.")),
        card("Tiers", tierTable(shares.tiers)));
    },
  };
}

/** @param {API.TenantShare[]} tenants @param {number} scale */
const tenantTable = (tenants, scale) => table(tenants, (t) => t.name, [
  ["Tenant", (t) => link(t.name, ["gangs"], { tenant: t.name })],
  ["Use against entitlement", (t) => bar(t.running, scale, t.entitled), "wide"],
  ["GPUs", (t) => number(t.running), "number"],
  ["Entitled", (t) => number(t.entitled), "number"],
  ["Guaranteed", (t) => (t.guaranteed ? number(t.guaranteed) : "–"), "number"],
  ["Quota", (t) => (t.max_gpus ? number(t.max_gpus) : "–"), "number"],
  ["Weight", (t) => t.weight, "number"],
  ["Queued gangs", (t) => number(t.waiting), "number"],
  ["Queued GPUs", (t) => number(t.wanted), "number"],
  ["GPU-hours", (t) => hours(t.gpu_ms), "number"],
]);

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
