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
const note = document.getElementById("composer-note");
const encoder = new TextEncoder();
const inputs = new InputFields(document.getElementById("inputs"));
const estimate = new Estimate(document.getElementById("estimate"));
let models = [];
let pickedSize = "";
/** The last video that this form created, as {id, images}. images holds the files that it was sent with, by field name. */
let lastSent = null;

const model = () => models.find((m) => m.id === fields.model.value);
const firstFrame = () => !picture.hidden && fields.input_reference.files[0];

/** compose brings the form to life. Each video that comes of it is handed to `made`. */
export async function compose(made) {
  submits(form, {
    request: () => ({ path: "/v1/videos", body: encode(request()) }),
    refused,
    made(video) {
      lastSent = { id: video.id, images: Object.entries(request()).filter(([, value]) => value instanceof File) };
      fields.prompt.value = "";
      show(note, "");
      inputs.clearImages();
      dropPicture();
      if (matchMedia("(pointer: fine)").matches) { // elsewhere it would open a keyboard over the new video
        fields.prompt.focus();
      }
      made(video);
    },
  });
  form.addEventListener("input", changed);
  form.addEventListener("input", ({ target }) => clearError(target));
  fields.model.addEventListener("change", () => {
    refused(null); // the errors were about another model's limits
    offer();
  });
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

/** edit replaces the form's content with the request of a video that failed, and says what it could not restore. */
export function edit(video) {
  refused(null);
  const name = [video.model, video.model_version].find((id) => models.some((m) => m.id === id));
  if (name) {
    fields.model.value = name;
  }
  dropPicture();
  if (model()) {
    offer(); // which also resets the model's inputs
  }
  const { prompt, size, seconds, tier, fps } = video;
  const values = Object.entries({ ...video.inputs, prompt, size, seconds, tier, fps }).filter(([, value]) => value !== undefined);
  const notes = [];
  if (video.model !== fields.model.value) {
    notes.push(`The form does not offer ${video.model}, so it uses ${fields.model.value}.`);
  }
  notes.push(...restoreImages(video));
  for (const [field, value] of values) {
    const isFixed = fields.namedItem(field)?.options?.length === 0; // the model has no choice of it
    if (!isFixed && !setField(field, { value: String(value) })) {
      notes.push(`Not restored: ${field} (${value}).`);
    }
  }
  show(note, notes.join(" "));
  fields.prompt.focus();
}

/** restoreImages puts a video's images into the form, and returns notes on what is missing. Only the last video's images are still at hand. */
function restoreImages(video) {
  if (lastSent?.id !== video.id) {
    const takesImages = !picture.hidden || model()?.inputs?.some((input) => input.type === "image");
    return takesImages ? ["Images were not restored. If the video had any, add them again."] : [];
  }
  for (const [field, file] of lastSent.images) {
    const files = new DataTransfer();
    files.items.add(file);
    setField(field, { files: files.files });
  }
  return [];
}

/** setField changes a control as a user would. It returns false if the form lacks the control, or a menu lacks the value. */
function setField(name, properties) {
  const control = fields.namedItem(name);
  if (!control || control.options && ![...control.options].some((option) => option.value === properties.value)) {
    return false;
  }
  Object.assign(control, properties);
  control.dispatchEvent(new Event("input", { bubbles: true }));
  return true;
}

/** rejected returns the last request to the form if moderation has refused it, unless the user has begun another. */
export function rejected(video) {
  if (lastSent?.id !== video.id || fields.prompt.value !== "") {
    return;
  }
  edit(video);
  const param = video.error?.code === "moderation.input.image" ? "input_reference" : "prompt";
  refused({ message: words.failure(video), param });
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

/** request returns the fields that have a value. */
function request() {
  const names = ["prompt", "model", "size", "seconds", "tier", "fps"];
  const values = [...names.map((name) => [name, fields[name].value]), ["input_reference", firstFrame()]];
  return { ...inputs.values(), ...Object.fromEntries(values.filter(([, value]) => value)) };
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

/** clearError takes away the error of a field that is being corrected, and the one that is about the whole request. */
function clearError(field) {
  field.removeAttribute("aria-invalid");
  for (const place of [document.getElementById(`${field.id}-error`), models.length > 0 && document.getElementById("composer-error")]) {
    if (place) {
      show(place, "");
    }
  }
}

function changed() {
  const room = model()?.max_prompt_bytes;
  const length = encoder.encode(fields.prompt.value).length;
  show(document.getElementById("prompt-room"), length > room * nearlyFull ? `${length} of ${room} bytes` : "");
  estimate.update(request());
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
  fields.input_reference.dispatchEvent(new Event("input", { bubbles: true }));
}
