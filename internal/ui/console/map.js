// Draws the GPU map on a canvas, and lets the pointer and the arrow keys inspect it.

import { h, render } from "./dom.js";
import { words } from "./format.js";
import { href, navigate, parameters } from "./location.js";
import { categorize, isFaulty } from "./map-colors.js";
import { domainOf, layOut } from "./map-layout.js";
import { mapReadings } from "./telemetry.js";
import { muted } from "./widgets.js";

/**
 * @typedef {object} Scene
 * @property {API.GPUMap} map
 * @property {string[]} levels
 * @property {import("./map-colors.js").Categories} categories
 * @property {(node: API.MapNode, gpu: number) => boolean} highlighted
 * @property {boolean} [utilization] whether captions begin with it
 */

/** Height of the page above and below the map. */
const surroundings = 280;

const minCellWithText = 72;

/** @param {number} row */
const gapOf = (row) => Math.ceil(row / 14);

/** Compares a color's luma (ITU-R BT.601) with the point where white text stops being legible. @param {string} color as #rrggbb */
const isDark = (color) => [0.299, 0.587, 0.114].reduce((luma, weight, i) => luma + weight * parseInt(color.slice(1 + 2 * i, 3 + 2 * i), 16), 0) < 130;

/** @type {Record<string, [nodes: number, gpus: number]>} */
const moves = { ArrowLeft: [0, -1], ArrowRight: [0, 1], ArrowUp: [-1, 0], ArrowDown: [1, 0], PageUp: [-16, 0], PageDown: [16, 0] };

export class GPUMap {
  #canvas = h("canvas", { tabindex: 0, role: "application", "aria-label": "GPU map. Arrow keys select a GPU, and Enter opens it." });
  #labels = h("div");
  #cursor = h("div", { class: "cursor", hidden: true });
  #tooltip = h("div", { class: "tooltip", role: "status" });
  element = h("div", { class: "map" }, this.#canvas, this.#labels, this.#cursor, this.#tooltip);

  /** @type {Scene} */
  #scene = { map: { nodes: [], uses: [] }, levels: [], categories: categorize({ nodes: [], uses: [] }, "state"), highlighted: () => true };
  #layout = layOut([], [], 0, 0);
  #selected = { box: -1, gpu: 0 };
  // The layer of labels has the map's width and no height, so drawing does not resize it.
  #resizes = new ResizeObserver(() => this.#draw());

  constructor() {
    const canvas = this.#canvas;
    canvas.onpointermove = (event) => this.#point(event);
    canvas.onpointerleave = () => this.#select(-1, 0);
    // The window's focus also causes these events, so they keep the user's position.
    let resume = { box: 0, gpu: 0 };
    canvas.onblur = () => {
      if (this.#selected.box >= 0) resume = this.#selected;
      this.#select(-1, 0);
    };
    canvas.onfocus = () => {
      if (this.#selected.box < 0 && canvas.matches(":focus-visible")) this.#select(Math.min(resume.box, this.#layout.boxes.length - 1), resume.gpu);
    };
    canvas.onkeydown = (event) => this.#press(event);
    canvas.onclick = (event) => {
      this.#point(event);
      this.#open(event.shiftKey);
    };
    this.#resizes.observe(this.#labels);
  }

  close() {
    this.#resizes.disconnect();
  }

  /** @param {Scene} scene */
  show(scene) {
    this.#scene = scene;
    this.#draw();
  }

  #draw() {
    const width = this.element.clientWidth;
    const context = this.#canvas.getContext("2d");
    if (!width || !context) return;
    const { height, labels } = (this.#layout = layOut(this.#scene.map.nodes, this.#scene.levels, width, Math.max(400, innerHeight - surroundings)));
    Object.assign(this.#canvas, { width: width * devicePixelRatio, height: height * devicePixelRatio });
    this.#canvas.style.height = `${height}px`;
    context.scale(devicePixelRatio, devicePixelRatio);
    this.#paint(context);
    this.#circleFaults(context);
    render(this.#labels, labels.map((label) => h("a", {
      class: label.section && "section", href: href([], { ...parameters(), domain: label.domain }), title: `Zoom to ${label.domain}`,
      style: `left: ${label.x}px; top: ${label.y}px; width: ${label.width}px`,
    }, label.text)));
    this.#select(this.#selected.box, this.#selected.gpu);
  }

  /** @param {CanvasRenderingContext2D} context */
  #paint(context) {
    const { cell, row, nameWidth, boxes } = this.#layout;
    const style = getComputedStyle(this.element);
    const { categories, highlighted } = this.#scene;
    const values = Object.fromEntries(categories.legend.map(({ color }) => [color, style.getPropertyValue(`--${color}`)]));
    const gap = gapOf(row);
    Object.assign(context, { font: `12px ${style.fontFamily}`, textBaseline: "middle" });
    for (const { x, y, node } of boxes) {
      let previous = "";
      node.gpus.forEach((_, i) => {
        const { color } = categories.of(node, i);
        if (color !== previous) context.fillStyle = values[(previous = color)];
        context.globalAlpha = highlighted(node, i) ? 1 : 0.15;
        context.fillRect(x + i * cell, y, cell - gap, row - gap);
        if (cell >= minCellWithText) this.#caption(context, node, i, x + i * cell, y + (row - gap) / 2);
      });
      if (nameWidth) {
        Object.assign(context, { fillStyle: style.color, globalAlpha: 1 });
        context.fillText(node.name, x - nameWidth, y + (row - gap) / 2, nameWidth - 8);
      }
    }
  }

  /** Makes a single faulty GPU visible among thousands. @param {CanvasRenderingContext2D} context */
  #circleFaults(context) {
    const { cell, nameWidth, boxes } = this.#layout;
    if (nameWidth) return; // the cells are large enough
    Object.assign(context, { strokeStyle: getComputedStyle(this.element).color, lineWidth: 1.5, globalAlpha: 1 });
    for (const { x, y, node } of boxes) {
      const i = node.gpus.findIndex((use) => isFaulty(this.#scene.map.uses[use]));
      if (i < 0) continue;
      context.beginPath();
      context.arc(x + i * cell + (cell - 1) / 2, y + (cell - 1) / 2, cell + 1, 0, 2 * Math.PI);
      context.stroke();
    }
  }

  /** Labels the cell that was just filled. @param {CanvasRenderingContext2D} context @param {API.MapNode} node @param {number} gpu @param {number} x @param {number} y */
  #caption(context, node, gpu, x, y) {
    const use = this.#scene.map.uses[node.gpus[gpu]];
    const busy = this.#scene.utilization && (use.gang || use.state === "other_job") && mapReadings(node, gpu).Utilization;
    const text = [busy, use.gang ?? words(use.state)].filter(Boolean).join(" ");
    const width = this.#layout.cell - 18;
    const length = Math.floor(width / 6.5);
    context.save();
    context.fillStyle = isDark(String(context.fillStyle)) ? "#fff" : "#14201c";
    context.globalAlpha *= use.state === "free" || use.state === "hidden" ? 0.6 : 1;
    context.fillText(text.length > length ? `${text.slice(0, length - 1)}…` : text, x + 8, y, width);
    context.restore();
  }

  /** @param {MouseEvent} event */
  #point({ offsetX: x, offsetY: y }) {
    const { cell, row, boxes } = this.#layout;
    const box = boxes.findIndex((b) => y >= b.y && y < b.y + row && x >= b.x && x < b.x + b.node.gpus.length * cell);
    this.#select(box, box < 0 ? 0 : Math.floor((x - boxes[box].x) / cell));
  }

  /** @param {KeyboardEvent} event */
  #press(event) {
    if (event.key === "Enter") this.#open(event.shiftKey);
    const move = moves[event.key];
    if (!move || event.altKey || event.metaKey) return;
    event.preventDefault();
    this.#select(Math.max(0, Math.min(this.#layout.boxes.length - 1, this.#selected.box + move[0])), Math.max(0, this.#selected.gpu + move[1]));
    this.#cursor.scrollIntoView({ block: "nearest" });
  }

  /** @param {number} index of a box, or -1 for none @param {number} gpu */
  #select(index, gpu) {
    const { cell, row, boxes, height } = this.#layout;
    const box = boxes[index];
    this.#selected = { box: index, gpu: box ? Math.min(gpu, box.node.gpus.length - 1) : 0 };
    this.#cursor.hidden = !box;
    render(this.#tooltip, box && this.#describe(box.node, this.#selected.gpu));
    if (!box) return;
    const x = box.x + this.#selected.gpu * cell;
    const { offsetWidth, offsetHeight } = this.#tooltip;
    const above = box.y > height / 2 && box.y > offsetHeight;
    this.#cursor.style.cssText = `left: ${x}px; top: ${box.y}px; width: ${cell - gapOf(row)}px; height: ${row - gapOf(row)}px`;
    this.#tooltip.style.cssText = `left: ${Math.min(x, this.element.clientWidth - offsetWidth)}px; top: ${above ? box.y - offsetHeight - 8 : box.y + row + 8}px`;
  }

  /** @param {API.MapNode} node @param {number} gpu */
  #describe(node, gpu) {
    const use = this.#scene.map.uses[node.gpus[gpu]];
    const lines = { State: words(use.state), Gang: use.gang, Tenant: use.tenant, Model: use.model, ...mapReadings(node, gpu), Health: words(use.health ?? ""), Node: node.why };
    return [
      h("strong", {}, `${node.name}, GPU ${gpu}`), muted(node.gpu_model, " · ", domainOf(node)),
      h("dl", {}, Object.entries(lines).map(([label, value]) => value && [h("dt", {}, label), h("dd", {}, value)])),
    ];
  }

  /** Opens the selected GPU's gang, or else its node. @param {boolean} preferNode */
  #open(preferNode) {
    const node = this.#layout.boxes[this.#selected.box]?.node;
    if (!node) return;
    const { gang } = this.#scene.map.uses[node.gpus[this.#selected.gpu]];
    if (gang && !preferNode) navigate(href(["gangs", gang]));
    else if (node.state) navigate(href(["nodes", node.id ?? node.name])); // tenants see no state, and no node pages
  }
}
