// The History tab of the gangs page: finished gangs, including archived ones.

import { get } from "./api.js";
import { h } from "./dom.js";
import { number } from "./format.js";
import { nameCell, progressCell, stateCell, tenantCell } from "./gang-cells.js";
import { parameters, setParameters } from "./location.js";
import { toGangID } from "./video-id.js";
import { empty, gangLink, link, muted, relative, table } from "./widgets.js";

const pageSize = 50;
const maxRequests = 5;
const lifetimeMillis = 15_000;

/** Returns a reader that asks the blob store less often than the console refreshes. */
export function historyReader() {
  /** @type {{query: string, at: number, list: API.History} | undefined} */
  let last;
  return async (/** @type {AbortSignal} */ signal) => {
    const query = location.search;
    const fresh = last?.query === query && Date.now() - last.at < lifetimeMillis ? last : { query, at: Date.now(), list: await fetchHistory(signal) };
    last = fresh;
    return fresh.list;
  };
}

/** Follows the short pages of a sparse filter. @param {AbortSignal} signal @returns {Promise<API.History>} */
async function fetchHistory(signal) {
  const { search = "", tenant = "", tier = "", cursor = "" } = parameters();
  const filter = /^\s*[\w./-]+=/.test(search) ? "label" : "prefix";
  const text = filter === "label" ? search.trim() : toGangID(search);
  /** @type {API.History} */
  const list = { gangs: [], next: cursor };
  for (let requests = 0; requests < maxRequests && list.gangs.length < pageSize && (requests === 0 || list.next); requests++) {
    /** @type {API.History} */
    const page = await get("/v1/gangs", signal, {
      state: "finished", group: "arrays", tenant, tier, [filter]: text, cursor: list.next ?? "", limit: String(pageSize - list.gangs.length),
    });
    list.gangs.push(...page.gangs);
    list.next = page.next;
    list.incomplete ??= page.incomplete;
  }
  return list;
}

/** @param {API.History} list @param {API.Summary} summary */
export function historyTable({ gangs, next, incomplete }, summary) {
  const { cursor } = parameters();
  const missing = incomplete === "archive_indexing" ? "The archive is still being indexed" : "The archive is unavailable";
  return [
    table(gangs, (g) => g.id, [
      ["Gang", (g) => nameCell(g.array ? link(g.array.id, ["arrays", g.array.id]) : gangLink(g.id), g), "name"],
      ["State", (g) => (g.array ? Object.entries(g.array_counts ?? {}).map(([state, n]) => `${number(n)} ${state}`).join(", ") : stateCell(g))],
      !summary.tenant && ["Tenant", tenantCell, "owner"],
      ["Tier", (g) => g.tier],
      ["GPUs", (g) => number(g.gpus), "number"],
      ["Submitted", (g) => relative(g.accepted, summary.now_ms), "time"],
      ["Reason", (g) => !g.array && progressCell(undefined, g.status_description), "wide"],
    ]) ?? empty(next ? "No matches so far" : "No finished gangs match", next && "Older gangs have not been searched yet."),
    (incomplete || cursor || next) && h("footer", { class: "row" },
      incomplete && muted(`${missing}, so older gangs may be missing.`),
      h("button", { disabled: !cursor, onclick: () => setParameters({}) }, "Newest"),
      h("button", { disabled: !next, onclick: () => setParameters({ cursor: next ?? "" }) }, "Older")),
  ];
}
