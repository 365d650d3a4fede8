// @ts-check
// A note that says why a request failed, and counts down to the next attempt.

import { duration, sentence } from "./words.js";

const tickMillis = 250;

export class RetryNote {
  #element;
  #timer = 0;

  /** @param {HTMLElement} element a status with a span for the reason, and a time element for the countdown */
  constructor(element) {
    this.#element = element;
  }

  /** @param {string} reason @param {number} millis until the next attempt; 0 if it is under way */
  show(reason, millis) {
    const retryAt = performance.now() + millis;
    const tick = () => {
      const left = retryAt - performance.now();
      this.#write("time", left > 0 ? `Retrying in ${duration(Math.ceil(left / 1000))}.` : "Retrying…");
    };
    clearInterval(this.#timer);
    this.#timer = setInterval(tick, tickMillis);
    tick();
    this.#write("span", sentence(reason));
    this.#element.hidden = false;
  }

  hide() {
    clearInterval(this.#timer);
    this.#element.hidden = true;
  }

  /** @param {string} selector @param {string} text */
  #write(selector, text) {
    const part = this.#element.querySelector(selector);
    if (part && part.textContent !== text) part.textContent = text; // screen readers announce every change
  }
}
