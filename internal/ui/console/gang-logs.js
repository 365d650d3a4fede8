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
const range = (first, length) => Array.from({ length }, (_, i) => first + i);

/** The position in one selection of attempt and rank. attempt is that of the last line. @param {string} selection */
const newReader = (selection) => ({ selection, cursor: "", lines: 0, attempt: 1, state: "idle", stop: new AbortController() });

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
  /** The highest rank of all lines that were read. */
  #highestRank = -1;
  /** Is true once lines were left unread, so that other ranks may have printed too. */
  #skipped = false;
  /** @type {API.Gang | undefined} */
  #gang;
  element = Object.assign(card("Logs", [this.#lines, this.#status], this.#filters), { hidden: true });

  close() {
    this.#reader.stop.abort();
  }

  /** @param {API.Gang} gang */
  update(gang) {
    if (!gang.attempt) return;
    this.#gang = gang;
    this.element.hidden = false;
    const { attempt = "", rank = "" } = parameters();
    if (this.#reader.selection !== `${attempt}/${rank}`) {
      this.close();
      this.#reader = newReader(`${attempt}/${rank}`);
      this.#skipped ||= rank !== "" && this.#highestRank < 0;
      this.#clear();
      render(this.#status, "Loading…");
    }
    this.#showFilters(gang);
    if (this.#reader.state === "idle") this.#read(gang, { attempt, rank });
  }

  /** @param {API.Gang} gang */
  #showFilters(gang) {
    render(this.#filters,
      menu("attempt", "Latest attempt", range(1, gang.attempt ?? 0).map(String), (n) => `Attempt ${n}`),
      menu("rank", "All ranks", this.#ranks(gang).map(String), (n) => `Rank ${n}`));
  }

  /**
   * Returns the ranks that may have lines. A gang has one for each GPU, or one for each member. A template can choose
   * either without the gang knowing, so the lines are the evidence.
   * @param {API.Gang} gang
   */
  #ranks(gang) {
    const gpus = gang.lanes?.flatMap((member) => member.gpus).length ?? gang.gpus;
    const members = gang.lanes?.length ?? gang.gpus / gang.per_node;
    const perMember = gang.spec?.overrides?.processes === "node" || (!this.#skipped && this.#highestRank < members);
    return range(0, Math.max(perMember ? members : gpus, this.#highestRank + 1));
  }

  #clear() {
    this.#lines.replaceChildren();
    this.#unfinished.clear();
  }

  /** @param {API.Gang} gang @param {Record<string, string>} selection */
  async #read(gang, selection) {
    const reader = this.#reader;
    reader.state = "reading";
    let backlog = 0;
    try {
      for (let i = 0, more = true; more && i < maxPagesPerUpdate; i++) {
        /** @type {API.LogPage} */
        const page = await get(gangPath(gang.id, "logs"), reader.stop.signal, { ...selection, cursor: reader.cursor, tail });
        if (!reader.cursor) {
          this.#clear();
          reader.attempt = 1;
        }
        more = page.more;
        reader.cursor = page.cursor;
        backlog += page.lines.length;
        // After a burst of output, or while the tab was hidden, the lines up to the end would only scroll out of view.
        if (more && backlog > 2 * maxLines) {
          reader.cursor = "";
          backlog = 0;
        }
        reader.lines += page.lines.length;
        this.#skipped ||= reader.lines > maxLines;
        if (page.complete) reader.state = "complete";
        this.#append(page.lines, page.unfinished ?? []);
        this.#showFilters(this.#gang ?? gang);
        this.#showStatus(gang, page);
      }
    } catch (error) {
      if (!reader.stop.signal.aborted) render(this.#status, `Cannot read the logs: ${messageOf(error)}`);
    }
    if (reader.state === "reading") reader.state = "idle";
  }

  /** @param {API.Gang} gang @param {API.LogPage} page */
  #showStatus(gang, { more, complete }) {
    const { lines } = this.#reader;
    const state = complete ? "End of the log." : "Following…";
    render(this.#status, lines + this.#unfinished.size === 0 && "No output. ", more ? "Loading…" : state,
      lines > maxLines && [` Showing the last ${number(maxLines)} lines; `, code(`gangd logs ${gang.id}`), " prints all."]);
  }

  /** Adds a page, whose lines are all from one attempt. @param {API.LogLine[]} lines @param {API.LogLine[]} unfinished */
  #append(lines, unfinished) {
    const view = this.#lines;
    const atEnd = view.scrollHeight - view.scrollTop - view.clientHeight < 20;
    const all = [...lines, ...unfinished];
    if (all.length > 0) this.#enterAttempt(all[0].attempt);
    for (const line of all) {
      this.#highestRank = Math.max(this.#highestRank, line.rank);
      this.#unfinished.get(sourceOf(line))?.remove();
      this.#unfinished.delete(sourceOf(line));
    }
    for (const line of unfinished) this.#unfinished.set(sourceOf(line), lineView(line));
    view.append(...lines.slice(-maxLines).map(lineView), ...this.#unfinished.values());
    for (const line of [...view.children].slice(0, -maxLines)) line.remove();
    if (atEnd) view.scrollTop = view.scrollHeight;
  }

  /** Starts a restarted attempt with a divider. The unfinished lines of the previous one stay as they are. @param {number} attempt */
  #enterAttempt(attempt) {
    if (attempt === this.#reader.attempt) return;
    this.#reader.attempt = attempt;
    this.#unfinished.clear();
    const why = this.#gang?.attempts?.find((a) => a.n === attempt - 1)?.why;
    this.#lines.append(h("div", { class: "divider" }, h("strong", {}, `Attempt ${attempt}`), why && ` · attempt ${attempt - 1} ended: ${why}`));
  }
}
