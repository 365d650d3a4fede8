// @ts-check
// Form controls for the inputs that a model declares.

import { sentence } from "./words.js";

/** @typedef {HTMLInputElement | HTMLSelectElement} Control */

/** @template {keyof HTMLElementTagNameMap} Tag @param {Tag} tag @param {Partial<HTMLElementTagNameMap[Tag]>} properties @param {(Node | string)[]} children */
function create(tag, properties, ...children) {
  const element = document.createElement(tag);
  Object.assign(element, properties);
  element.append(...children);
  return element;
}

/** Turns a name such as guidance_scale into "Guidance scale". @param {string} name */
export const inputLabel = (name) => name[0].toUpperCase() + name.slice(1).replaceAll("_", " ");

/** @param {Scalar} value */
export const inputText = (value) => (value === true ? "Yes" : value === false ? "No" : String(value));

/** A menu, also for booleans: a checkbox could not leave the value unset. @param {API.ModelInput} input @param {Scalar[]} values */
function menu(input, values) {
  const unset = input.default === undefined ? [new Option(input.required ? "Choose" : "Not set", "")] : [];
  return create("select", {}, ...unset, ...values.map((value) => new Option(inputText(value), String(value), false, value === input.default)));
}

/** @param {API.ModelInput} input @returns {Control} */
function createControl(input) {
  const preset = String(input.default ?? "");
  switch (input.type) {
    case "number":
    case "integer":
      return create("input", {
        type: "number", step: input.type === "integer" ? "1" : "any", min: String(input.min ?? ""), max: String(input.max ?? ""), value: preset, placeholder: preset,
      });
    case "boolean":
      return menu(input, [true, false]);
    case "choice":
      return menu(input, input.choices ?? []);
    case "image":
      return create("input", { type: "file", accept: "image/png,image/jpeg,image/webp" });
    default:
      return create("input", { type: "text", placeholder: preset });
  }
}

/** @param {API.ModelInput} input */
function hint({ type, description, min, max, default: preset, affects_price }) {
  const range = min === undefined ? max !== undefined && `at most ${max}` : max === undefined ? `at least ${min}` : `${min} to ${max}`;
  const numeric = ["number", "integer"].includes(type) ? [range, preset !== undefined && `default ${preset}`] : [];
  return [description ?? "", numeric.filter(Boolean).join(", "), affects_price ? "affects time and price" : ""].map(sentence).filter(Boolean).join(" ");
}

/** Returns undefined if the control is empty. @param {API.ModelInput} input @param {Control} control @returns {Scalar | File | undefined} */
function valueOf({ type }, control) {
  if (control.value === "") return undefined;
  if (control instanceof HTMLInputElement && control.files) return control.files[0];
  if (type === "boolean") return control.value === "true";
  return control.type === "number" ? Number(control.value) : control.value;
}

/** Adds a button that removes the chosen file. @param {Control} control */
function removable(control) {
  const remove = create("button", { type: "button", className: "plain", hidden: true }, "Remove");
  control.addEventListener("input", () => (remove.hidden = !control.value));
  remove.addEventListener("click", () => {
    control.value = "";
    control.dispatchEvent(new Event("input", { bubbles: true }));
    control.focus();
  });
  return create("div", { className: "picture" }, control, remove);
}

/** @param {API.ModelInput} input */
function createField(input) {
  const id = `input-${input.name}`;
  const control = Object.assign(createControl(input), { id, name: input.name, required: Boolean(input.required) });
  control.setAttribute("aria-describedby", `${id}-hint ${id}-error`);
  const optional = !input.required && input.default === undefined ? [" ", create("span", { className: "hint" }, "(optional)")] : [];
  const element = create("div", { className: ["text", "image"].includes(input.type) ? "option wide" : "option" },
    create("label", { htmlFor: id }, inputLabel(input.name), ...optional),
    input.type === "image" ? removable(control) : control,
    create("p", { id: `${id}-hint`, className: "hint" }, hint(input)),
    create("p", { id: `${id}-error`, className: "error", role: "alert", hidden: true }));
  return { input, control, element };
}

/** The controls of the chosen model. */
export class InputFields {
  /** @type {ReturnType<typeof createField>[]} */
  #fields = [];
  #container;

  /** @param {HTMLElement} container */
  constructor(container) {
    this.#container = container;
  }

  /** Replaces the controls. @param {API.ModelInput[]} inputs */
  offer(inputs) {
    this.#fields = inputs.map(createField);
    this.#container.replaceChildren(...this.#fields.map((field) => field.element));
    this.#container.hidden = inputs.length === 0;
  }

  /** Returns the inputs that have a value. @returns {Fields} */
  values() {
    return Object.fromEntries(this.#fields.map(({ input, control }) => [input.name, valueOf(input, control)]).filter(([, value]) => value !== undefined));
  }

  /** Empties the image inputs, which belong to one video, like the first frame. */
  clearImages() {
    for (const { control } of this.#fields.filter(({ input }) => input.type === "image")) {
      control.value = "";
      control.dispatchEvent(new Event("input"));
    }
  }
}

/** Returns a form if there is a file, or else the fields, to be sent as JSON. @param {Fields} fields */
export function encode(fields) {
  if (!Object.values(fields).some((value) => value instanceof Blob)) return fields;
  const form = new FormData();
  for (const [name, value] of Object.entries(fields)) form.set(name, value instanceof Blob ? value : String(value));
  return form;
}
