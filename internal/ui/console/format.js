const decimal = new Intl.NumberFormat("en", { maximumFractionDigits: 1 });
const twoPlaces = new Intl.NumberFormat("en", { minimumFractionDigits: 2, maximumFractionDigits: 2 });
const clockFields = /** @type {const} */ ({ hour: "2-digit", minute: "2-digit", second: "2-digit", hourCycle: "h23" });

export const number = decimal.format;
export const money = twoPlaces.format;
export const clock = new Intl.DateTimeFormat("en", clockFields).format;
export const dateTime = new Intl.DateTimeFormat("en", { month: "short", day: "numeric", ...clockFields }).format;

/** Orders node-2 before node-10. */
export const compareNames = new Intl.Collator("en", { numeric: true }).compare;

/** @param {number} millis */
export const hours = (millis) => twoPlaces.format(millis / 3_600_000);

/** @param {number} part @param {number} whole */
export const percent = (part, whole = 1) => (whole > 0 ? `${Math.round((100 * part) / whole)}%` : "–");

/** @param {number} n @param {string} noun */
export const count = (n, noun) => `${number(n)} ${noun}${n === 1 ? "" : "s"}`;

/** Turns a code such as fair_share into words. @param {string} code */
export const words = (code) => code.replaceAll("_", " ").replace("gpu", "GPU");

/** @param {number} millis */
export function duration(millis) {
  const s = Math.max(0, Math.floor(millis / 1000));
  if (millis > 0 && millis < 100) return `${number(millis)}ms`;
  if (s < 10) return `${number(Math.max(0, millis) / 1000)}s`;
  if (s < 60) return `${s}s`;
  if (s < 3600) return `${Math.floor(s / 60)}m ${s % 60}s`;
  if (s < 86_400) return `${Math.floor(s / 3600)}h ${Math.floor(s / 60) % 60}m`;
  return `${Math.floor(s / 86_400)}d ${Math.floor(s / 3600) % 24}h`;
}

/** @param {number} n */
export function bytes(n) {
  const power = Math.min(4, Math.floor(Math.log2(Math.max(1, n)) / 10));
  return `${number(n / 1024 ** power)} ${["B", "KiB", "MiB", "GiB", "TiB"][power]}`;
}

/** @param {string} word */
const shellQuote = (word) => (/^[\w@%+:,./-][\w@%+:,./=-]*$/.test(word) ? word : `'${word.replaceAll("'", "'\\''")}'`);

/** @param {{command?: string, args?: string[]}} program */
export const commandLine = ({ command, args = [] }) => (command ? [command, ...args] : args).map(shellQuote).join(" ");

/** @param {Record<string, string>} [labels] */
export const labelText = (labels = {}) => Object.entries(labels).map(([key, value]) => `${key}=${value}`).join(", ");

/** The user, and the name of the token. @param {{user?: string, submitter?: string}} gang */
export const submitterText = ({ user, submitter }) => (user && submitter ? `${user} (${submitter})` : user ?? submitter ?? "");

/** Reports whether any of the texts contains a search, in any letter case. @param {string} search @param {(string | undefined)[]} texts */
export const matches = (search, ...texts) => texts.some((text) => text?.toLowerCase().includes(search.trim().toLowerCase()));
