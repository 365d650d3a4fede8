// The form for a new video.

import { ask, insist, pause } from "./server.js";
import { show, submits } from "./submission.js";
import * as words from "./words.js";

const typingMillis = 400;
const nearlyFull = 0.8;

const form = document.getElementById("composer");
const fields = form.elements;
const button = form.querySelector("button.main");
const picture = document.getElementById("picture");
const encoder = new TextEncoder();
let models = [];

const model = () => models.find((m) => m.id === fields.model.value);

/** compose brings the form to life. Each video that comes of it is handed to `made`. */
export async function compose(made) {
  submits(form, {
    request,
    refused,
    made(video) {
      fields.prompt.value = "";
      dropPicture();
      if (matchMedia("(pointer: fine)").matches) { // elsewhere it would open a keyboard over the new video
        fields.prompt.focus();
      }
      made(video);
    },
  });
  form.addEventListener("input", changed);
  fields.model.addEventListener("change", offer);
  fields.input_reference.addEventListener("change", showPicture);
  picture.querySelector("button").addEventListener("click", dropPicture);

  button.disabled = true;
  try {
    ({ data: models } = await insist(() => ask("GET", "/v1/models"), { tries: Infinity, waiting() {} })); // the list says that the server is away
  } catch (err) {
    refused(err);
    return;
  }
  if (models.length === 0) {
    refused(new Error("No models are configured."));
    return;
  }
  button.disabled = false;
  fill(fields.model, models.map((m) => m.id), (id) => id);
  offer();
}

/** fill offers values, and keeps the chosen one if it is among them. */
function fill(select, values, name) {
  const chosen = select.value;
  select.replaceChildren(...values.map((value) => new Option(name(value), value, false, value === chosen)));
  select.closest(".option").hidden = values.length === 0;
}

/** offer fits the form to the chosen model. */
function offer() {
  const { description = "", sizes = [], seconds = [], tiers = [], takes_image } = model();
  show(document.getElementById("model-about"), description);
  fill(fields.size, sizes, words.size);
  fill(fields.seconds, seconds, (s) => `${s} s`);
  fill(fields.tier, tiers, (tier) => tier);
  picture.hidden = !takes_image;
  changed();
}

/** wish is what is asked for, without the picture. */
function wish() {
  const names = ["prompt", "model", "size", "seconds", "tier"];
  return Object.fromEntries(names.map((name) => [name, fields[name].value]).filter(([, value]) => value));
}

function request() {
  const file = !picture.hidden && fields.input_reference.files[0];
  let body = wish();
  if (file) {
    const parts = new FormData();
    Object.entries(body).forEach(([name, value]) => parts.set(name, value));
    parts.set("input_reference", file);
    body = parts;
  }
  return { path: "/v1/videos", body };
}

/** refused shows an error at the field that it is about, or takes all errors away. */
function refused(err) {
  for (const place of form.querySelectorAll(".error")) {
    show(place, "");
  }
  for (const field of form.querySelectorAll("[aria-invalid]")) {
    field.removeAttribute("aria-invalid");
  }
  if (!err) {
    return;
  }
  const field = fields.namedItem(err.param?.split(/[.[]/)[0] ?? "");
  const place = field && !field.closest("[hidden]") && document.getElementById(`${field.id}-error`);
  show(place || document.getElementById("composer-error"), words.sentence(err.message));
  if (place) {
    field.setAttribute("aria-invalid", "true");
    field.focus();
  }
}

function changed() {
  const room = model()?.max_prompt_bytes;
  const length = encoder.encode(fields.prompt.value).length;
  show(document.getElementById("prompt-room"), length > room * nearlyFull ? `${length} of ${room} bytes` : "");
  estimate();
}

let estimating = new AbortController();
let estimated = "";

/** estimate asks what the video would take, once typing pauses. What is in the prompt changes nothing in it. */
async function estimate() {
  const body = wish();
  const wanted = body.prompt && body.model ? JSON.stringify({ ...body, prompt: "" }) : "";
  if (wanted === estimated) {
    return;
  }
  estimated = wanted;
  estimating.abort();
  estimating = new AbortController();
  const { signal } = estimating;
  const place = document.getElementById("estimate");
  if (!wanted) {
    place.textContent = "";
    return;
  }
  await pause(typingMillis, signal);
  try {
    signal.throwIfAborted();
    place.textContent = words.estimate(await ask("POST", "/v1/videos/estimate", { body, signal }));
  } catch {
    // What is wrong with the wish is said when it is submitted; until then an estimate is merely missing.
    if (!signal.aborted) {
      place.textContent = "";
      estimated = "";
    }
  }
}

function showPicture() {
  const [file] = fields.input_reference.files;
  const shown = picture.querySelector("img");
  URL.revokeObjectURL(shown.src);
  shown.removeAttribute("src");
  if (file) {
    shown.src = URL.createObjectURL(file);
  }
  shown.hidden = !file;
  picture.querySelector("button").hidden = !file;
}

function dropPicture() {
  fields.input_reference.value = "";
  showPicture();
  form.dispatchEvent(new Event("input"));
}
