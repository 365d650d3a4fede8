// The card that offers everything that "gangd download" can fetch of a gang.

import { isFinished } from "./actions.js";
import { gangPath } from "./api.js";
import { h, render } from "./dom.js";
import { downloadButton, downloadVideo } from "./download.js";
import { bytes, count, dateTime } from "./format.js";
import { Preview } from "./gang-preview.js";
import { Resource } from "./resource.js";
import { button, card, muted } from "./widgets.js";

export class FilesView {
  /** @type {API.Gang | undefined} */
  #gang;
  /** @type {Resource<API.OutputListing>} */
  #output = new Resource(() => this.#render());
  /** Only its existence matters: a runner's checkpoint, or one on a shared file system, cannot be downloaded. @type {Resource<object>} */
  #checkpoint = new Resource(() => this.#render());
  #preview = new Preview();
  #list = h("div", { class: "files" });
  element = Object.assign(card("Files", [this.#list, this.#preview.element]), { hidden: true });

  close() {
    this.#output.close();
    this.#checkpoint.close();
    this.#preview.close();
  }

  /** @param {API.Gang} gang */
  update(gang) {
    this.#gang = gang;
    const version = `${gang.state} ${gang.attempt} ${gang.partial_attempts}`;
    if (this.#output.value?.uploading_until_ms) this.#output.expire();
    if (gang.attempts && !gang.spec?.video) this.#output.load(gangPath(gang.id, "output"), version);
    if ((gang.saved || gang.final_checkpoint) && !gang.spec?.video) this.#checkpoint.load(gangPath(gang.id, "checkpoint"), version);
    this.#preview.update(gang);
    this.#render();
  }

  #render() {
    const gang = this.#gang;
    if (!gang) return;
    const listing = this.#output.value;
    render(this.#list,
      outputRow(gang, listing), attemptRows(gang, listing), this.#checkpoint.value && checkpointRow(gang), projectRow(gang),
      outputWarnings(gang, listing).map((warning) => h("p", { class: "notice warn" }, warning)),
      this.#output.problem && h("p", { class: "notice bad" }, `Cannot list the output: ${this.#output.problem}`),
      this.#checkpoint.problem && h("p", { class: "notice" }, `Cannot list the checkpoint: ${this.#checkpoint.problem}`));
    this.element.hidden = !this.#list.hasChildNodes();
  }
}

/** @param {string} title @param {Child} note @param {Child} [action] */
const row = (title, note, action) => h("div", { "data-key": title }, h("div", {}, h("strong", {}, title), h("p", { class: "muted" }, note)), action);

/** @param {API.Gang} gang @param {Record<string, string>} [selection] */
const download = (gang, selection) => downloadButton("Download", `/v1/console/gangs/${encodeURIComponent(gang.id)}/download`, selection);

/** @param {{bytes: number}[]} objects */
const totalSize = (objects) => bytes(objects.reduce((sum, object) => sum + object.bytes, 0));

/** Equal files of several members or attempts are downloaded once. @param {API.OutputPart[]} parts */
function describeParts(parts) {
  const members = new Set(parts.map((part) => part.member)).size;
  const attempts = new Set(parts.map((part) => part.attempt)).size;
  return [parts.length > 1 && "up to ", totalSize(parts), members > 1 && `, ${count(members, "member")}`, attempts > 1 && `, ${count(attempts, "attempt")}`];
}

/** Returns the file that a runner has named as the whole result, if any. @param {API.Gang} gang */
const singleFile = (gang) => (gang.state === "succeeded" && !gang.outputs ? gang.artifact : undefined);

/** @param {API.Gang} gang @param {API.OutputListing | undefined} listing */
function outputRow(gang, listing) {
  const file = singleFile(gang);
  const video = gang.spec?.video;
  if (file) {
    return row(video ? "Video" : "Output", `${file.type ?? "file"}, ${bytes(file.bytes)}`, video ? button("Download", () => downloadVideo(video)) : download(gang));
  }
  if (listing?.uploading_until_ms || gang.state === "finishing") return row("Output", "The nodes are uploading it…");
  if (!isFinished(gang) || !listing) return null;
  if (!listing.parts) return row("Output", "The gang left none.");
  if (gang.state === "succeeded") return row("Output", describeParts(listing.parts), download(gang));
  return row("Partial output", [describeParts(listing.parts), ". Files may be missing or cut short."], download(gang));
}

/** @param {API.Gang} gang @param {API.OutputListing | undefined} listing */
function attemptRows(gang, listing) {
  const { attempts = [], parts = [] } = listing ?? {};
  if (isFinished(gang) && !singleFile(gang) && attempts.length === 1 && parts.length > 0) return null; // that is the whole output
  return attempts.map((attempt) => {
    const own = parts.filter((part) => part.attempt === attempt);
    const note = own.length > 0 ? describeParts(own) : muted("not part of the output");
    return row(`Attempt ${attempt}`, note, download(gang, { attempt: String(attempt) }));
  });
}

/** @param {API.Gang} gang */
function checkpointRow(gang) {
  const final = gang.final_checkpoint;
  const expiry = final?.retained_until_ms ?? gang.retained_until_ms;
  const note = [final ? bytes(final.bytes ?? 0) : "the newest", expiry && `, kept until ${dateTime(expiry)}`];
  return row(final ? "Final checkpoint" : "Checkpoint", note, download(gang, { files: "checkpoint" }));
}

/** @param {API.Gang} gang */
function projectRow(gang) {
  const { project = [], files = {} } = gang.spec?.overrides ?? {};
  const uploads = [...project, ...Object.values(files)];
  return uploads.length > 0 && row("Project", `${totalSize(uploads)} as uploaded`, download(gang, { files: "project" }));
}

/** The listing repeats the warnings of the gang's record, and adds those of other attempts. @param {API.Gang} gang @param {API.OutputListing | undefined} listing */
const outputWarnings = (gang, listing) =>
  (listing ? listing.warnings : gang.outputs?.flatMap((o) => (o.warning ? `member ${o.member}: ${o.warning}` : []))) ?? [];
