import { isFinished } from "./actions.js";
import { gangPath } from "./api.js";
import { h, render } from "./dom.js";
import { Resource } from "./resource.js";
import { card, muted } from "./widgets.js";

/** Shows the traceback of the rank that failed first, as "gangd status ID" does. */
export class FailureView {
  /** @type {Resource<API.RankFailure>} */
  #failure = new Resource(() => this.#render());
  #relevant = false;
  element = h("div", { hidden: true });

  close() {
    this.#failure.close();
  }

  /** @param {API.Gang} gang */
  update(gang) {
    const last = gang.attempts?.at(-1);
    // After the loss of a node no rank is at fault, and the request would wait for that node's logs.
    const retrying = !isFinished(gang) && !!last?.failure && last.failure !== "node_lost";
    this.#relevant = !!last && (gang.state === "failed" || retrying);
    if (this.#relevant) this.#failure.load(gangPath(gang.id, "failure"), String(last?.n));
    this.#render();
  }

  #render() {
    const failure = this.#relevant && this.#failure.value;
    const shown = failure && failure.traceback?.length &&
      card("Last failure", h("pre", {}, failure.traceback.join("\n")), muted(`attempt ${failure.attempt}, rank ${failure.rank}`));
    render(this.element, shown || null);
    this.element.hidden = !shown;
  }
}
