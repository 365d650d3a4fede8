// @ts-check
// Keeps the time, price and wait of the form's request up to date.

import { encode } from "./inputs.js";
import { ask, pause, serverNow } from "./server.js";
import { expectedWait } from "./waiting.js";
import * as words from "./words.js";

const typingMillis = 400;
const refreshMillis = 10_000;
const previewPixels = 256;

/** Shrinks an image, because an estimate needs only its shape and is requested repeatedly. @param {Blob} image */
async function shrink(image) {
  try {
    const bitmap = await createImageBitmap(image);
    const scale = Math.min(1, previewPixels / Math.max(bitmap.width, bitmap.height));
    const canvas = new OffscreenCanvas(Math.ceil(bitmap.width * scale), Math.ceil(bitmap.height * scale));
    canvas.getContext("2d")?.drawImage(bitmap, 0, 0, canvas.width, canvas.height);
    bitmap.close();
    return await canvas.convertToBlob({ type: "image/jpeg" });
  } catch {
    return image; // the server decodes more formats than browsers do
  }
}

export class Estimate {
  #element;
  #key = "";
  #polling = new AbortController();
  /** @type {Fields} */
  #fields = {};

  /** @param {HTMLElement} element */
  constructor(element) {
    this.#element = element;
  }

  /** Follows a request, or nothing if it has no prompt. The prompt's content does not change an estimate. @param {Fields} fields */
  update(fields) {
    const identify = (/** @type {string} */ _, /** @type {unknown} */ value) => (value instanceof File ? [value.name, value.size, value.lastModified] : value);
    const key = fields.prompt && fields.model ? JSON.stringify({ ...fields, prompt: "" }, identify) : "";
    this.#fields = fields;
    if (key === this.#key) return;
    this.#key = key;
    this.#polling.abort();
    this.#polling = new AbortController();
    if (key) this.#poll(this.#polling.signal);
    else this.#element.textContent = "";
  }

  /** @param {AbortSignal} signal */
  async #poll(signal) {
    await pause(typingMillis, signal);
    if (signal.aborted) return;
    const files = Object.entries(this.#fields).flatMap(([name, value]) => (value instanceof Blob ? [shrink(value).then((small) => [name, small])] : []));
    const images = Object.fromEntries(await Promise.all(files));
    while (!signal.aborted) {
      if (!document.hidden) await this.#fetch({ ...this.#fields, ...images }, signal);
      await pause(refreshMillis, signal);
    }
  }

  /** @param {Fields} fields @param {AbortSignal} signal */
  async #fetch(fields, signal) {
    /** @type {API.Estimate | null} */
    const estimate = await ask("POST", "/v1/videos/estimate", { body: encode(fields), signal }).catch(() => null); // errors are shown on submission
    if (signal.aborted) return;
    const size = !fields.size && estimate?.size ? `, at ${words.size(estimate.size).replaceAll(" ", "\u00a0")}` : "";
    const text = estimate ? `${words.estimate(estimate)}${size}.\n${expectedWait(estimate, serverNow())}`.trim() : "";
    if (this.#element.textContent !== text) this.#element.textContent = text; // screen readers announce every change
  }
}
