import { arrayActions, isFinished } from "./actions.js";
import { get } from "./api.js";
import { h, render } from "./dom.js";
import { downloadButton } from "./download.js";
import { number } from "./format.js";
import { progressCell, stateCell } from "./gang-cells.js";
import { badge, card, facts, gangLink, heading, paged, progress, table } from "./widgets.js";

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
          ["Gang", (g) => gangLink(g.id), "name"],
          ["State", stateCell],
          ["Progress or reason", (g) => progressCell(g.progress, g.status_description), "wide"],
        ])), summary.role !== "viewer" && downloads(array)));
    },
  };
}

/** @param {API.GangArray} array */
function downloads({ id, gangs, size }) {
  const path = `/v1/console/arrays/${encodeURIComponent(id)}/download`;
  const finished = gangs.filter(isFinished);
  return [
    finished.some((g) => g.attempt) && downloadButton(finished.length === size ? "Download output" : `Download output of ${number(finished.length)} finished`, path),
    gangs.some((g) => g.saved || g.final_checkpoint) && downloadButton("Download checkpoints", path, { files: "checkpoint" }),
  ];
}
