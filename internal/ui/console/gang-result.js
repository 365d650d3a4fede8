import { gangPath, messageOf, request } from "./api.js";
import { toast } from "./dialog.js";
import { h } from "./dom.js";
import { bytes } from "./format.js";
import { button, card, code, empty } from "./widgets.js";

// A file needs the token in a header, so it passes through the tab's memory.
const maxPreviewBytes = 64 << 20;
const maxDownloadBytes = 512 << 20;

// A runner chooses its media type. Types that can carry scripts, such as SVG, are only downloaded.
const previewTypes = ["video/mp4", "video/webm", "image/gif", "image/jpeg", "image/png", "image/webp"];

/** Previews and downloads what a gang produced. */
export class ResultView {
  #body = h("div", { class: "result" });
  #downloads = h("div", { class: "row" });
  #closed = new AbortController();
  element = Object.assign(card("Result", this.#body, this.#downloads), { hidden: true });

  close() {
    this.#closed.abort();
  }

  /** @param {API.Gang} gang */
  update({ id, artifact, outputs = [], more_output: moreOutput, partial_attempts: earlierAttempts, spec }) {
    const merged = moreOutput && (artifact || earlierAttempts);
    if (!(artifact || merged) || !this.element.hidden) return;
    this.element.hidden = false;
    const command = ["Fetch it with ", code(`gangd download ${spec?.video ?? id} PATH`), "."];
    if (merged || !artifact) { // the artifact is only a part of it
      this.#body.append(empty("Output of all attempts and members", ...command));
      return;
    }
    const path = spec?.video ? `/v1/videos/${encodeURIComponent(spec.video)}/content` : gangPath(id, "artifact");
    const { type = "file", bytes: size, key } = artifact;
    if (size <= maxDownloadBytes && outputs.length <= 1) {
      const extension = outputs.length ? ".tar" : key.match(/\.\w+$/)?.[0] ?? "";
      this.#downloads.append(button(`Download (${bytes(size)})`, () => this.#download(path, id + extension)));
    }
    const title = outputs.length > 1 ? `Output of ${outputs.length} members` : `${type}, ${bytes(size)}`;
    this.#body.append(empty(title, ...command));
    if (previewTypes.includes(type) && size <= maxPreviewBytes) this.#preview(path, type);
  }

  /** Returns a URL that is valid until the page closes. @param {string} path @param {string} type */
  async #fetch(path, type) {
    const { signal } = this.#closed;
    const response = await request(path, { signal });
    const url = URL.createObjectURL(new Blob([await response.blob()], { type }));
    signal.addEventListener("abort", () => URL.revokeObjectURL(url));
    return url;
  }

  /** @param {string} path @param {string} type */
  async #preview(path, type) {
    try {
      const src = await this.#fetch(path, type);
      this.#body.replaceChildren(type.startsWith("video/") ? h("video", { src, controls: true, loop: true }) : h("img", { src, alt: "The gang's result" }));
    } catch (error) {
      this.#body.replaceChildren(empty("No preview", messageOf(error), " ", button("Retry", () => this.#preview(path, type))));
    }
  }

  /** @param {string} path @param {string} name */
  async #download(path, name) {
    toast(`Downloading ${name}`);
    try {
      h("a", { href: await this.#fetch(path, "application/octet-stream"), download: name }).click();
    } catch (error) {
      toast(this.#closed.signal.aborted ? "The download stopped because you left the page." : messageOf(error), "bad");
    }
  }
}
