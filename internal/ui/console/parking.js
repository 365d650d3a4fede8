import { h } from "./dom.js";
import { bytes, count } from "./format.js";
import { bar, card, code, muted, table } from "./widgets.js";

/** @param {{used_bytes: number, budget_bytes: number}} ram */
const budget = (ram) => h("span", { class: "progress" }, bar(ram.used_bytes, ram.budget_bytes), `${bytes(ram.used_bytes)} of ${bytes(ram.budget_bytes)}`);

/** @param {string} model @param {string} note */
const held = (model, note) => h("div", {}, model, " ", muted(note));

/** The lanes of a node that can switch models, if any. @param {API.LaneParking[]} [lanes] */
export const laneParkingCard = (lanes) => lanes && card("Parking", table(lanes, (l) => l.lane, [
  ["Lane", (l) => code(l.lane)],
  ["GPUs", (l) => l.gpus.join(", ")],
  ["Host RAM", budget],
  ["Active", (l) => held(l.active_model, l.switching ? "switching" : bytes(l.active_bytes))],
  ["Parked", (l) => l.parked?.map((m) => held(m.model, m.loading ? "loading" : bytes(m.bytes))) ?? muted("–"), "wide"],
]));

/** The models in all such lanes, if any. @param {API.ParkingSummary} [summary] */
export const modelParkingCard = (summary) => summary && card("Parking", table(summary.models ?? [], (m) => m.model, [
  ["Model", (m) => m.model, "wide"],
  ["Active lanes", (m) => m.active_lanes, "number"],
  ["Parked lanes", (m) => m.parked_lanes, "number"],
  ["Loading lanes", (m) => m.loading_lanes, "number"],
  ["Host RAM", (m) => bytes(m.bytes), "number"],
]), muted(count(summary.lanes, "lane")), budget(summary));
