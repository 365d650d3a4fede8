// Arranges the GPU map. A node is a row of cells, the narrowest domain is a block of nodes, and the
// wider domains are sections of blocks. All lengths are CSS pixels.

import { compareNames } from "./format.js";

/**
 * @typedef {{x: number, y: number, node: API.MapNode}} NodeBox
 * @typedef {{x: number, y: number, width: number, text: string, domain: string, section: boolean}} Label
 * @typedef {{cell: number, row: number, nameWidth: number, height: number, boxes: NodeBox[], labels: Label[]}} Layout where a GPU is cell wide and row high
 * @typedef {[domain: string, nodes: API.MapNode[]]} Group
 */

const cellSizes = [160, 140, 110, 72, 48, 36, 32, 26, 20, 16, 13, 10, 8, 7, 6, 5];
const maxRowHeight = 40;
const minCellWithNames = 16;
const rowsPerBlock = 16;
const labelHeight = 18;

/** @param {API.MapNode} node */
export const domainOf = (node) => (node.domains ?? []).join("/");

/** @param {API.MapNode[]} nodes @param {(node: API.MapNode) => string} key @returns {Group[]} */
const group = (nodes, key) => [...Map.groupBy(nodes, key)].sort(([a], [b]) => compareNames(a, b));

/** Prefixes a domain with its level, unless its name says that already. @param {string} name */
const qualified = (name, level = "") => (name.includes(level) ? name : `${level} ${name}`);

/**
 * Uses the largest cells that fit the height, or else the smallest.
 * @param {API.MapNode[]} nodes @param {string[]} levels @param {number} width @param {number} height
 */
export function layOut(nodes, levels, width, height) {
  const sorted = nodes.toSorted((a, b) => compareNames(a.name, b.name));
  const sections = group(sorted, (n) => (n.domains ?? []).slice(0, -1).join("/")).map(([domain, members]) => ({ domain, blocks: group(members, domainOf) }));
  const gpus = Math.max(1, ...nodes.map((n) => n.gpus.length));
  const longestName = Math.min(24, Math.max(0, ...nodes.map((n) => n.name.length)));
  for (let i = 0; ; i++) {
    const cell = cellSizes[i];
    const flow = new Flow(cell, cell >= minCellWithNames ? 7 * longestName + 12 : 0, gpus, width, levels);
    for (const { domain, blocks } of sections) flow.addSection(domain, blocks);
    if ((flow.layout.height <= height && flow.nodeWidth <= width) || i === cellSizes.length - 1) return flow.layout;
  }
}

/** Places blocks from left to right, and wraps them like words. */
class Flow {
  x = 0;
  y = labelHeight;

  /** @param {number} cell @param {number} nameWidth @param {number} gpus per node @param {number} width @param {string[]} levels */
  constructor(cell, nameWidth, gpus, width, levels) {
    /** @type {Layout} */
    this.layout = { cell, row: Math.min(cell, maxRowHeight), nameWidth, height: 0, boxes: [], labels: [] };
    this.nodeWidth = nameWidth + gpus * cell;
    this.gap = Math.max(8, this.layout.row);
    this.width = width;
    this.levels = levels;
  }

  /** @param {API.MapNode[]} nodes */
  measure(nodes) {
    const pitch = this.nodeWidth + Math.ceil(this.gap / 3);
    const columns = Math.max(1, Math.min(Math.ceil(nodes.length / rowsPerBlock), Math.floor(this.width / pitch)));
    return { pitch, rows: Math.ceil(nodes.length / columns), width: (columns - 1) * pitch + this.nodeWidth };
  }

  /** Starts a new line unless width fits on this one. @param {number} width @param {number} margin */
  wrap(width, margin) {
    if (this.x > 0 && this.x + width > this.width) [this.x, this.y] = [0, this.layout.height + margin];
  }

  /** @param {string} domain @param {Group[]} blocks */
  addSection(domain, blocks) {
    const width = blocks.reduce((sum, [, nodes]) => sum + this.measure(nodes).width + this.gap, -this.gap);
    this.wrap(width, labelHeight + 10);
    const text = qualified(domain, this.levels.at(-2));
    if (domain) this.layout.labels.push({ x: this.x, y: this.y - labelHeight, width: Math.min(width, this.width), text, domain, section: true });
    for (const block of blocks) this.addBlock(block);
    this.x = width > this.width ? Infinity : this.x + this.gap;
  }

  /** @param {Group} block */
  addBlock([domain, nodes]) {
    const { layout } = this;
    const { pitch, rows, width } = this.measure(nodes);
    this.wrap(width, 4);
    const name = nodes[0].domains?.at(-1);
    if (name) layout.labels.push({ x: this.x, y: this.y, width, text: layout.nameWidth ? qualified(name, this.levels.at(-1)) : name, domain, section: false });
    const top = this.y + labelHeight;
    nodes.forEach((node, i) => layout.boxes.push({ x: this.x + layout.nameWidth + Math.floor(i / rows) * pitch, y: top + (i % rows) * layout.row, node }));
    layout.height = Math.max(layout.height, top + rows * layout.row);
    this.x += width + this.gap;
  }
}
