import { arrayPage } from "./page-array.js";
import { costPage } from "./page-cost.js";
import { gangPage } from "./page-gang.js";
import { gangsPage } from "./page-gangs.js";
import { maintenancePage } from "./page-maintenance.js";
import { modelsPage } from "./page-models.js";
import { nodePage, nodesPage } from "./page-nodes.js";
import { overviewPage } from "./page-overview.js";
import { sharesPage } from "./page-shares.js";
import { videoPage } from "./page-video.js";
import { root } from "./location.js";
import { isVideoID } from "./video-id.js";
import { empty, link } from "./widgets.js";

const sections = [
  { path: "", title: "Overview", key: "o", create: overviewPage },
  { path: "gangs", title: "Gangs", key: "g", create: gangsPage },
  { path: "nodes", title: "Nodes", key: "n", create: nodesPage, clusterWide: true },
  { path: "shares", title: "Shares", key: "s", create: sharesPage },
  { path: "models", title: "Models", key: "m", create: modelsPage },
  { path: "cost", title: "Cost", key: "c", create: costPage },
  { path: "maintenance", title: "Maintenance", key: "w", create: maintenancePage, clusterWide: true },
];

/** @param {string} id */
const gangOrVideoPage = (id) => (isVideoID(id) ? videoPage(id) : gangPage(id));

const details = new Map([["gangs", gangOrVideoPage], ["nodes", nodePage], ["arrays", arrayPage]]);

/** @param {API.Summary} summary */
export const sectionsFor = (summary) => sections.filter((section) => !(section.clusterWide && summary.tenant));

export const currentPath = () => location.pathname.slice(root.length + 1).split("/");

/** Creates the page that the address names. @param {API.Summary} summary @returns {Page} */
export function openPage(summary) {
  const [path, id] = currentPath().map(decodeURIComponent);
  const section = sectionsFor(summary).find((s) => s.path === path);
  document.title = `${id || section?.title || "Not found"} · gangd`;
  const page = id ? details.get(path)?.(id) : section?.create();
  return page ?? { element: empty("Page not found", "It does not exist, or your token may not see it. ", link("Go to the overview", [])), update() {} };
}
