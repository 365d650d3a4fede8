// The form for a new video.

import { Estimate } from "./estimate.js";
import { encode, InputFields } from "./inputs.js";
import { ask, insist } from "./server.js";
import { show, submits } from "./submission.js";
import * as words from "./words.js";

const nearlyFull = 0.8;

const form = document.getElementById("composer");
const fields = form.elements;
const button = form.querySelector("button.main");
const picture = document.getElementById("picture");
const encoder = new TextEncoder();
const inputs = new InputFields(document.getElementById("inputs"));
const estimate = new Estimate(document.getElementById("estimate"));
let models = [];
let pickedSize = "";

const model = () => models.find((m) => m.id === fields.model.value);
const firstFrame = () => !picture.hidden && fields.input_reference.files[0];

/** compose brings the form to life. Each video that comes of it is handed to `made`. */
export async function compose(made) {
  submits(form, {
    request,
    refused,
    made(video) {
      fields.prompt.value = "";
      inputs.clearImages();
      dropPicture();
      if (matchMedia("(pointer: fine)").matches) { // elsewhere it would open a keyboard over the new video
        fields.prompt.focus();
      }
      made(video);
    },
  });
  form.addEventListener("input", changed);
  fields.model.addEventListener("change", offer);
  fields.size.addEventListener("input", () => { pickedSize = fields.size.value; });
  fields.input_reference.addEventListener("input", showPicture);
  picture.querySelector("button").addEventListener("click", dropPicture);

  button.disabled = true;
  form.hidden = false;
  fields.prompt.focus();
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
  const { description = "", seconds = [], tiers = [], fps = [], inputs: declared = [], takes_image, requires_image = false } = model();
  show(document.getElementById("model-about"), description);
  fill(fields.seconds, seconds, (s) => `${s} s`);
  fill(fields.tier, tiers, (tier) => tier);
  fill(fields.fps, fps.length > 1 ? fps.map(String) : [], (rate) => `${rate} fps`);
  picture.hidden = !takes_image && !requires_image;
  picture.querySelector("label .hint").hidden = requires_image;
  fields.input_reference.required = requires_image;
  inputs.offer(declared);
  offerSizes();
  changed();
}

/** offerSizes lets the server choose the size for a first frame, unless the user has picked one. */
function offerSizes() {
  const sizes = model()?.sizes ?? [];
  const values = firstFrame() && sizes.length > 1 ? ["", ...sizes] : sizes;
  fill(fields.size, values, (size) => (size ? words.size(size) : "Match the image"));
  fields.size.selectedIndex = Math.max(0, values.indexOf(pickedSize));
}

/** wish is the request: the fields that have a value. */
function wish() {
  const names = ["prompt", "model", "size", "seconds", "tier", "fps"];
  const values = [...names.map((name) => [name, fields[name].value]), ["input_reference", firstFrame()]];
  return { ...inputs.values(), ...Object.fromEntries(values.filter(([, value]) => value)) };
}

const request = () => ({ path: "/v1/videos", body: encode(wish()) });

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
  estimate.update(wish());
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
  offerSizes();
}

function dropPicture() {
  fields.input_reference.value = "";
  showPicture();
  form.dispatchEvent(new Event("input"));
}
