import { arrayActions } from "./actions.js";
import { get } from "./api.js";
import { h, render } from "./dom.js";
import { number } from "./format.js";
import { badge, card, facts, gangBadge, gangLink, heading, paged, progress, table } from "./widgets.js";

/** @param {string} id @returns {Page} */
export function arrayPage(id) {
  const element = h("div", { class: "stack" });
  return {
    element,
    async update(summary, signal) {
      /** @type {API.GangArray} */
      const array = await get(`/v1/arrays/${encodeURIComponent(id)}`, signal);
      render(element, heading([array.id, badge(array.state)], arrayActions(array, summary)),
        facts({
          Succeeded: progress(array.counts.succeeded ?? 0, array.size),
          States: Object.entries(array.counts).map(([state, n]) => `${number(n)} ${state}`).join(", "),
          "Parallel limit": array.max_parallel,
        }),
        card("Elements", paged(array.gangs, (gangs) => table(gangs, (g) => g.id, [
          ["Index", (g) => g.array?.index, "number"],
          ["Gang", (g) => gangLink(g.id)],
          ["State", gangBadge],
          ["Progress or reason", (g) => (g.progress?.steps ? progress(g.progress.step, g.progress.steps) : g.reason ?? g.why), "wide"],
        ]))));
    },
  };
}
