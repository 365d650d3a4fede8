import { gangPath, messageOf, request } from "./api.js";
import { h } from "./dom.js";
import { button, empty } from "./widgets.js";

// A preview needs the token in a header, so it passes through the tab's memory.
const maxPreviewBytes = 64 << 20;

// A runner chooses its media type. Types that can carry scripts, such as SVG, are only downloaded.
const previewTypes = ["video/mp4", "video/webm", "image/gif", "image/jpeg", "image/png", "image/webp"];

/** Shows a gang's result if that is a small video or image. */
export class Preview {
  #started = false;
  #closed = new AbortController();
  element = h("div", { class: "result" });

  close() {
    this.#closed.abort();
  }

  /** @param {API.Gang} gang */
  update({ id, artifact, spec }) {
    const type = artifact?.type ?? "";
    if (this.#started || !artifact || artifact.bytes > maxPreviewBytes || !previewTypes.includes(type)) return;
    this.#started = true;
    this.#show(spec?.video ? `/v1/videos/${encodeURIComponent(spec.video)}/content` : gangPath(id, "artifact"), type);
  }

  /** @param {string} path @param {string} type */
  async #show(path, type) {
    const { signal } = this.#closed;
    try {
      const response = await request(path, { signal });
      const src = URL.createObjectURL(new Blob([await response.blob()], { type }));
      signal.addEventListener("abort", () => URL.revokeObjectURL(src));
      this.element.replaceChildren(type.startsWith("video/") ? h("video", { src, controls: true, loop: true }) : h("img", { src, alt: "The gang's result" }));
    } catch (error) {
      this.element.replaceChildren(empty("No preview", messageOf(error), " ", button("Retry", () => this.#show(path, type))));
    }
  }
}
