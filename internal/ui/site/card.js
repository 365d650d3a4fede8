// One video, as the page shows it.

import { inputLabel, inputText } from "./inputs.js";
import { ask, download, insist, serverNow } from "./server.js";
import { show, submits } from "./submission.js";
import { deadlineWarning, waitNote } from "./waiting.js";
import * as words from "./words.js";

const saveMillis = 60_000; // the time that the browser has to start saving a downloaded file
const brokenMillis = 10_000; // what fails sooner fails again
const maxTries = 20;
const maxTicks = 80; // more steps than that cannot be told apart

const template = document.getElementById("card").content;

/** Nothing is loaded for a video before it is nearly in sight. */
const sight = new IntersectionObserver((entries) => {
  for (const { isIntersecting, target } of entries) {
    if (isIntersecting) {
      sight.unobserve(target);
      target.dispatchEvent(new Event("insight"));
    }
  }
}, { rootMargin: "400px" });

/** Card shows a video and does what a person wants of it. `page` is the list in videos.js. */
export class Card {
  constructor(video, page) {
    this.page = page;
    this.element = template.cloneNode(true).querySelector("li");
    this.find = (selector) => this.element.querySelector(selector);
    this.player = this.find("video");
    this.find(".prompt").id = `prompt-${video.id}`;
    this.find(".deeds").querySelectorAll("button, a").forEach((e) => e.setAttribute("aria-describedby", `prompt-${video.id}`));
    this.element.addEventListener("click", (event) => this.#clicked(event));
    this.player.addEventListener("insight", () => this.#load());
    this.player.addEventListener("error", () => this.#reload());
    this.update(video);
  }

  get ended() {
    return words.ended(this.video);
  }

  /** update shows what is new. A video that has ended does not begin again: such news is late. */
  update(video) {
    if (this.video && this.ended && !words.ended(video)) {
      return;
    }
    const before = this.video;
    this.video = video;
    this.seenAt = Date.now();
    this.element.dataset.id = video.id;
    this.element.dataset.stage = video.stage;
    show(this.find(".prompt"), video.prompt);
    show(this.find(".line"), this.#line());
    show(this.find(".version"), video.version ?? "");
    show(this.find(".ignored"), words.ignored(video));
    show(this.find(".warnings"), (video.warnings ?? []).map((w) => w.message).join(" "));
    this.#facts();
    this.#frame();
    this.#deeds();
    if (before && before.stage !== video.stage) {
      this.page.say(`${words.stage(video)}: ${video.prompt.slice(0, 80)}`);
    }
    if (video.stage === "rejected" && before?.stage !== "rejected") {
      this.page.rejected(video);
    }
  }

  /** tick updates what depends on the time. */
  tick() {
    show(this.find(".note"), this.ended ? words.failure(this.video) : waitNote(this.video, serverNow()));
    show(this.find(".risk"), this.ended ? "" : deadlineWarning(this.video, serverNow()));
  }

  #line() {
    const { created_at, seconds, size, cost, tenant } = this.video;
    const owner = this.page.showsTenants && tenant && `Tenant ${tenant}`;
    const price = this.ended && cost && words.money(cost);
    return [owner, words.clock(created_at, Date.now()), `${seconds} s`, words.size(size), price].filter(Boolean).join(" · ");
  }

  #facts() {
    const { id, model, model_version, version = model_version, tier, gpus, gpu_seconds, attempt, fps, num_frames, inputs = {}, seed, seed_string } = this.video;
    const facts = {
      Model: model,
      Version: version !== model && version,
      Tier: tier,
      Frames: num_frames && fps && `${num_frames} at ${fps} fps`,
      Seed: seed_string ?? (Number.isSafeInteger(seed) && String(seed)), // JSON.parse rounds larger ones
      GPUs: gpus,
      "GPU time": gpu_seconds && words.duration(gpu_seconds),
      Attempt: attempt > 1 && attempt,
      ID: id,
    };
    const given = Object.entries(inputs).map(([name, value]) => [inputLabel(name), inputText(value)]);
    const known = [...given, ...Object.entries(facts)].filter(([, value]) => value);
    const text = known.flat().join("\n");
    const list = this.find("dl");
    if (list.dataset.text === text) {
      return;
    }
    list.dataset.text = text;
    list.replaceChildren(...known.flatMap(([name, value]) => {
      const pair = [document.createElement("dt"), document.createElement("dd")];
      pair[0].textContent = name;
      pair[1].textContent = value;
      return pair;
    }));
  }

  #frame() {
    const { stage, step, steps, links } = this.video;
    const there = Boolean(links?.video);
    if (there && this.player.hidden) {
      this.player.hidden = false;
      this.player.setAttribute("aria-label", this.video.prompt);
      sight.observe(this.player);
    }
    if (!there && !this.player.hidden) { // the files have expired
      this.player.pause();
      this.player.hidden = true;
    }
    this.find(".now").hidden = there;
    show(this.find(".stage"), words.stage(this.video));
    this.tick();

    const bar = this.find(".steps");
    bar.hidden = there || stage !== "running" || !steps;
    if (!bar.hidden) {
      bar.ariaValueMax = steps;
      bar.ariaValueNow = step ?? 0;
      bar.ariaValueText = words.stage(this.video);
      bar.style.setProperty("--done", (step ?? 0) / steps);
      bar.style.setProperty("--ticks", steps > maxTicks ? 1 : steps);
    }
  }

  #deeds() {
    const { links } = this.video;
    const link = this.find("[data-deed=download]");
    link.hidden = !links?.video;
    if (links?.video) {
      link.href = links.video;
    }
    this.find("[data-deed=edit]").hidden = this.video.status !== "failed";
    this.find("[data-deed=again]").hidden = this.video.status !== "completed";
    this.find("[data-deed=cancel]").hidden = this.ended;
    this.find("[data-deed=delete]").hidden = !this.ended;
  }

  #load() {
    if (!this.video.links?.video) {
      return;
    }
    const { video, thumbnail } = this.video.links;
    this.player.poster = thumbnail ?? "";
    this.player.preload = thumbnail ? "none" : "metadata";
    this.player.src = video;
    this.loadedAt = Date.now();
  }

  /** reload plays on where the connection broke off, or the links have run out. */
  async #reload() {
    if (Date.now() - this.loadedAt < brokenMillis) {
      show(this.find(".trouble"), "The video could not be loaded.");
      await this.#explainFailure();
      return;
    }
    const { currentTime, paused } = this.player;
    if (await this.refresh(maxTries) && this.video.links?.video) {
      this.#load();
      this.player.currentTime = currentTime;
      if (!paused) {
        this.player.play().catch(() => {}); // a browser may want a click for it
      }
    }
  }

  /** refresh asks for the video alone. One that is not there any more leaves the page. */
  async refresh(tries = 1) {
    try {
      this.update(await insist(() => ask("GET", `/v1/videos/${this.video.id}`), { tries, waiting() {} }));
      return true;
    } catch (err) {
      if (err.status === 404) {
        this.page.gone(this);
      }
      return false;
    }
  }

  /** explainFailure looks at the video again after an action on it has failed. If it was deleted, the page says so, because its card is gone. */
  async #explainFailure() {
    await this.refresh();
    if (!this.element.isConnected) {
      this.page.notify(`This video has been deleted: ${this.video.prompt.slice(0, 80)}`);
    }
  }

  #clicked(event) {
    const button = event.target.closest("[data-deed]");
    const deeds = {
      download: () => this.#download(event, button),
      edit: () => this.page.edit(this.video),
      again: () => this.#again(),
      close: () => this.#open(null),
      cancel: () => this.#cancel(button),
      delete: () => this.#open(".sure", "[data-deed=keep]"),
      keep: () => this.#open(null),
      sure: () => this.#delete(button),
    };
    deeds[button?.dataset.deed]?.();
  }

  /** open shows what a deed needs besides, in the place of the deeds, and puts the focus there; null leads back. */
  #open(selector, focus) {
    const back = this.find(".sure").hidden ? "[data-deed=again]" : "[data-deed=delete]";
    for (const part of [".deeds", ".sure", ".again"]) {
      this.find(part).hidden = part !== (selector ?? ".deeds");
    }
    show(this.find(".trouble"), "");
    this.find(focus ?? back).focus();
  }

  /** download saves the video under a name made from its prompt. A plain link would get the server's name, and would fail silently. */
  async #download(event, button) {
    event.preventDefault();
    await this.#do(button, async () => {
      button.textContent = "Downloading…";
      const file = await download(`/v1/videos/${this.video.id}/content`).finally(() => { button.textContent = "Download"; });
      const link = document.createElement("a");
      link.href = URL.createObjectURL(file);
      link.download = words.fileName(this.video);
      link.click();
      setTimeout(() => URL.revokeObjectURL(link.href), saveMillis);
    });
  }

  #again() {
    const form = this.find("form");
    if (!this.canRepeat) {
      this.canRepeat = true;
      form.addEventListener("input", () => show(form.querySelector(".error"), ""));
      submits(form, {
        request: () => ({ path: `/v1/videos/${this.video.id}/remix`, body: { prompt: form.elements.prompt.value } }),
        refused: (err) => show(form.querySelector(".error"), err ? words.sentence(err.message) : ""),
        made: (video) => {
          this.#open(null);
          this.page.made(video);
        },
      });
    }
    form.elements.prompt.value = this.video.prompt;
    this.#open(".again", "textarea");
  }

  async #cancel(button) {
    await this.#do(button, async () => {
      this.update(await ask("POST", `/v1/videos/${this.video.id}/cancel`));
    });
  }

  async #delete(button) {
    await this.#do(button, async () => {
      await ask("DELETE", `/v1/videos/${this.video.id}`);
      this.page.gone(this);
    });
  }

  async #do(button, deed) {
    if (button.ariaDisabled === "true") {
      return;
    }
    button.ariaDisabled = "true"; // not disabled: it would lose the focus
    show(this.find(".trouble"), "");
    try {
      await deed();
    } catch (err) {
      show(this.find(".trouble"), words.sentence(err.message));
      await this.#explainFailure();
    } finally {
      button.ariaDisabled = "false";
      if (!button.checkVisibility()) {
        this.element.focus({ preventScroll: true });
      }
    }
  }
}
