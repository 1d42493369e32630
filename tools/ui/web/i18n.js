// Translation and formatting.

import { settings } from "./settings.js";
import { en } from "./text/en.js";
import { zh } from "./text/zh.js";

export const language = () => (settings.language === "zh" ? "zh" : "en");

/**
 * Makes control and direction characters visible, and shortens long text.
 * @param {string} text
 */
export function printable(text, limit = 200) {
  const short = text.length > limit ? `${text.slice(0, limit)}…` : text;
  return short.replace(
    /[\p{Cc}\p{Bidi_Control}]/gu,
    (it) => `\\u${it.charCodeAt(0).toString(16).padStart(4, "0")}`,
  );
}

/** @param {unknown} value @returns {string} */
function format(value) {
  if (Array.isArray(value)) return value.map(format).join(", ") || "∅";
  return value === undefined || typeof value === "object" ? "–" : printable(String(value), 400);
}

/**
 * Returns a message. `{n}` inserts a value, and `{n|one|many}` chooses a form by a number or a list's length.
 * @param {keyof typeof en} key
 * @param {Record<string, unknown>} values
 */
export function t(key, values = {}) {
  return { en, zh }[language()][key].replace(/\{(\w+)(?:\|(.*?)\|(.*?))?\}/g, (_, name, one, many) => {
    const value = values[name];
    if (one === undefined) return format(value);
    return (Array.isArray(value) ? value.length : value) === 1 ? one : many;
  });
}

/** @param {string} key @returns {key is keyof typeof en} */
export const hasMessage = (key) => Object.hasOwn(en, key);

/**
 * Translates a code from the server. An unknown code is shown as it is.
 * @param {string} group
 * @param {string} code
 * @param {Record<string, unknown>} [values]
 */
export function term(group, code, values) {
  const key = `${group}.${code}`;
  return hasMessage(key) ? t(key, values) : printable(code);
}

/** @param {import("./schema.js").Text} text */
export const localized = (text) => printable(text[language()], 1000);

/**
 * Chooses between a message of the server and its translation, which not every message has.
 * @param {string} english
 * @param {string | null | undefined} chinese
 */
export const translated = (english, chinese) => (language() === "zh" && chinese) || english;

const NUMBER = new Intl.NumberFormat("en", { maximumFractionDigits: 1 });

/** @param {number | null | undefined} value */
export const count = (value) => (value == null ? "–" : NUMBER.format(value));

/** @param {{lag?: number | null, partial?: boolean | null}} it A partial lag lacks some partitions. */
export const lagCount = ({ lag, partial }) => (partial && lag != null ? `≥ ${count(lag)}` : count(lag));

/** @param {number} ms */
export function seconds(ms) {
  if (ms >= 120_000) return t("unit.minutes", { n: Math.round(ms / 60_000) });
  return t("unit.seconds", { n: (Math.max(0, ms) / 1000).toFixed(ms < 10_000 ? 1 : 0) });
}

/** @param {number} ms */
export const duration = (ms) => (ms < 1000 ? `${count(ms)} ms` : seconds(ms));

/** @param {number[]} window The earliest and latest time in milliseconds. */
export function interval(window) {
  const ends = new Set(window.map((ms) => (Math.max(0, ms) / 1000).toFixed(1)));
  return t("unit.seconds", { n: [...ends].join("–") });
}

/** @param {number} bytes */
export const byteRate = (bytes) => `${size(bytes)}/s`;

/** @param {number} time */
export const clock = (time) => new Date(time).toTimeString().slice(0, 8);

/** @param {number} time A record's timestamp may be anything. */
export function dateTime(time) {
  const date = new Date(time);
  if (time < 0 || Number.isNaN(date.getTime())) return String(time);
  const local = new Date(time - date.getTimezoneOffset() * 60_000);
  return Number.isNaN(local.getTime()) ? String(time) : local.toISOString().replace("T", " ").slice(0, -1);
}

/** @param {number | null | undefined} bytes */
export function size(bytes) {
  if (bytes == null) return "–";
  const power = Math.min(4, Math.floor(Math.log10(Math.max(1, bytes)) / 3));
  return `${count(bytes / 1000 ** power)} ${["B", "kB", "MB", "GB", "TB"][power]}`;
}
