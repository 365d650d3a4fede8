import { get } from "./api.js";
import { h, render } from "./dom.js";
import { bytes } from "./format.js";
import { modelParkingCard } from "./parking.js";
import { haltNotice, resultsCard } from "./rollout-results.js";
import { badge, bar, card, code, empty, heading, paged, relative, table } from "./widgets.js";

/** @param {string} digest */
const short = (digest) => code(digest.slice(0, 12));

/** @returns {Page} */
export function modelsPage() {
  const element = h("div", { class: "stack" });
  return {
    element,
    async update(summary, signal) {
      /** @type {{models: API.Model[]}} */
      const { models } = await get("/v1/registry/models", signal);
      render(element, heading("Models"), models.map(haltNotice),
        card("Rollouts", rolloutTable(models) ?? empty("No rollout in progress", "Operators start one with ", code("gangd model rollout"), ".")),
        models.map(resultsCard),
        modelParkingCard(summary.shares.parking),
        card("Registry", paged(models, (rows) => modelTable(rows, summary.now_ms) ?? empty("No models", "Operators add one with ", code("gangd model push"), "."))));
    },
  };
}

/** @param {API.Model[]} models */
const rolloutTable = (models) => table(models.flatMap((m) => (m.rollout ? { ...m, ...m.rollout } : [])), (r) => r.name, [
  ["Model", (r) => r.name],
  ["Phase", (r) => badge(r.phase)],
  ["Versions", (r) => [short(r.current), " → ", short(r.version)]],
  ["Share of new requests", (r) => h("span", { class: "progress" }, bar(r.phase === "serving" ? r.percent : 0, 100, r.percent), `${r.percent}%`)],
  ["Waiting for", (r) => r.waiting, "wide"],
]);

/** @param {API.Model[]} models @param {number} now */
const modelTable = (models, now) => table(models.map((m) => ({ ...m, version: m.versions.find((v) => v.digest === m.current) })), (m) => m.name, [
  ["Model or image", (m) => m.name, "wide"],
  ["Current version", (m) => short(m.current)],
  ["Size", (m) => m.version && bytes(m.version.bytes), "number"],
  ["Pushed", (m) => m.version && relative(m.version.pushed_ms, now), "time"],
  ["Versions", (m) => m.versions.length, "number"],
]);
