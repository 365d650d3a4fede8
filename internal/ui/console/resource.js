import { APIError, get, messageOf } from "./api.js";

/**
 * A response that is read from the blob store. It loads in the background, so that a slow store does not delay the
 * page, and is read again only when it may have changed.
 * @template T
 */
export class Resource {
  /** Is undefined until it has loaded, and if it does not exist. @type {T | undefined} */
  value;
  /** Why the latest request failed, unless the resource does not exist. */
  problem = "";
  #version = "";
  #loading = false;
  #closed = new AbortController();
  #changed;

  /** @param {() => void} changed is called after each request */
  constructor(changed) {
    this.#changed = changed;
  }

  close() {
    this.#closed.abort();
  }

  /** Makes the next call of load send a request. */
  expire() {
    this.#version = "";
  }

  /** @param {string} path @param {string} version is any text that changes when the response may */
  async load(path, version) {
    if (this.#loading || this.#version === version) return;
    this.#loading = true;
    this.#version = version;
    try {
      this.value = await get(path, this.#closed.signal);
      this.problem = "";
    } catch (error) {
      const missing = error instanceof APIError && error.status === 404;
      this.value = undefined;
      this.problem = missing ? "" : messageOf(error);
      if (!missing) this.expire();
    }
    this.#loading = false;
    if (!this.#closed.signal.aborted) this.#changed();
  }
}
