import { gangPath, get, messageOf } from "./api.js";
import { h, render } from "./dom.js";
import { clock, number } from "./format.js";
import { parameters } from "./location.js";
import { card, code, menu } from "./widgets.js";

const maxLines = 2000;
// One more line than is shown tells whether the log has earlier ones.
const tail = String(maxLines + 1);
const maxPagesPerUpdate = 20;

/** @param {number} first @param {number} length */
const range = (first, length) => Array.from({ length }, (_, i) => String(first + i));

/** The position in one selection of attempt and rank. @param {string} selection */
const newReader = (selection) => ({ selection, cursor: "", lines: 0, state: "idle", stop: new AbortController() });

/** @param {API.LogLine} line */
const sourceOf = (line) => `${line.rank}/${line.kind}`;

/** @param {API.LogLine} line */
function lineView(line) {
  const notice = line.kind !== "stdout" && line.kind !== "stderr";
  return h("div", { class: notice && "event" }, h("span", {}, `${clock(line.time_ms)} [${line.rank}] `), h("bdi", {}, notice && `${line.kind}: `, line.text));
}

/** Follows a gang's logs in the background, so that a slow blob store does not delay the page. */
export class LogView {
  #filters = h("div", { class: "row" });
  #lines = h("div", { class: "log", tabindex: 0, role: "log", "aria-live": "off", "aria-label": "Log lines" });
  /** The last children of #lines, by rank and kind. @type {Map<string, Element>} */
  #unfinished = new Map();
  #status = h("footer", { class: "muted" });
  #reader = newReader("");
  element = Object.assign(card("Logs", [this.#lines, this.#status], this.#filters), { hidden: true });

  close() {
    this.#reader.stop.abort();
  }

  /** @param {API.Gang} gang */
  update(gang) {
    if (!gang.attempt) return;
    this.element.hidden = false;
    const ranks = Math.max(gang.gpus, gang.lanes?.flatMap((m) => m.gpus).length ?? 0);
    render(this.#filters, menu("attempt", "Latest attempt", range(1, gang.attempt), (n) => `Attempt ${n}`), menu("rank", "All ranks", range(0, ranks), (n) => `Rank ${n}`));
    const { attempt = "", rank = "" } = parameters();
    if (this.#reader.selection !== `${attempt}/${rank}`) {
      this.close();
      this.#reader = newReader(`${attempt}/${rank}`);
      this.#lines.replaceChildren();
      this.#unfinished.clear();
      render(this.#status, "Loading…");
    }
    if (this.#reader.state === "idle") this.#read(gang.id, { attempt, rank });
  }

  /** @param {string} id @param {Record<string, string>} selection */
  async #read(id, selection) {
    const reader = this.#reader;
    reader.state = "reading";
    try {
      for (let i = 0, more = true; more && i < maxPagesPerUpdate; i++) {
        /** @type {API.LogPage} */
        const page = await get(gangPath(id, "logs"), reader.stop.signal, { ...selection, cursor: reader.cursor, tail });
        ({ cursor: reader.cursor, more } = page);
        reader.lines += page.lines.length;
        if (page.complete) reader.state = "complete";
        this.#append(page.lines, page.unfinished ?? []);
        render(this.#status, reader.lines + this.#unfinished.size === 0 && "No output. ", more ? "Loading…" : page.complete ? "End of the log." : "Following…",
          reader.lines > maxLines && [` Showing the last ${number(maxLines)} lines; `, code(`gangd logs ${id}`), " prints all."]);
      }
    } catch (error) {
      if (!reader.stop.signal.aborted) render(this.#status, `Cannot read the logs: ${messageOf(error)}`);
    }
    if (reader.state === "reading") reader.state = "idle";
  }

  /** @param {API.LogLine[]} lines @param {API.LogLine[]} unfinished */
  #append(lines, unfinished) {
    const view = this.#lines;
    const atEnd = view.scrollHeight - view.scrollTop - view.clientHeight < 20;
    for (const line of [...lines, ...unfinished]) {
      this.#unfinished.get(sourceOf(line))?.remove();
      this.#unfinished.delete(sourceOf(line));
    }
    for (const line of unfinished) this.#unfinished.set(sourceOf(line), lineView(line));
    view.append(...lines.slice(-maxLines).map(lineView), ...this.#unfinished.values());
    for (const line of [...view.children].slice(0, -maxLines)) line.remove();
    if (atEnd) view.scrollTop = view.scrollHeight;
  }
}
