// One record: its preview in a row, and its contents and place in the log below that row.

/** @import { Field } from "../../bytes.js" */
/** @import { LogRecord } from "../../scan.js" */
import { bytesOf, hex, hexDump, indentJson, lossyText, textOf } from "../../bytes.js";
import { h } from "../../dom.js";
import { count, dateTime, printable, size, t, term } from "../../i18n.js";
import { fetchRecord, recordId } from "../../scan.js";
import { update } from "../../store.js";
import { badge, button, copyButton, definitions, empty, iconButton, nodeText } from "../widgets.js";
import { notice } from "./parts.js";

const SHOWN_BYTES = 64 << 10;
const DOWNLOAD_BYTES = 32 << 20;
const MAX_OPEN = 5;

/**
 * @typedef {object} Opened
 * @property {LogRecord | null} full
 * @property {string | null} error
 * @property {Record<string, string>} formats The chosen format of the key and of the value.
 */

/** @type {Map<string, Opened>} */
const opened = new Map();
/** @type {WeakMap<Field, Map<string, import("../../dom.js").VNode | null>>} */
const rendered = new WeakMap();

/** @param {string} topic @param {LogRecord} it After a truncation, an offset may hold another record. */
const idOf = (topic, it) => `${topic}:${recordId(it)}:${it.leader_epoch}:${it.timestamp}`;

/** @param {string} topic @param {LogRecord} record */
export const isOpen = (topic, record) => opened.has(idOf(topic, record));

/** @param {string} topic @param {LogRecord} record @param {number} bytes */
async function refetch(topic, record, bytes) {
  const full = await fetchRecord(topic, record, bytes);
  if (!full || idOf(topic, full) !== idOf(topic, record)) throw new Error(t("record.gone"));
  return full;
}

/** @param {string} topic @param {LogRecord} record */
export async function toggle(topic, record) {
  if (opened.delete(idOf(topic, record))) return update();
  /** @type {Opened} */
  const entry = { full: null, error: null, formats: {} };
  opened.set(idOf(topic, record), entry);
  for (const id of [...opened.keys()].slice(0, -MAX_OPEN)) opened.delete(id);
  update();
  await refetch(topic, record, SHOWN_BYTES).then(
    (full) => (entry.full = full),
    (error) => (entry.error = error.message),
  );
  update();
}

/** @param {string} topic @param {LogRecord} record @param {"key" | "value"} part */
async function download(topic, record, part) {
  try {
    const field = (await refetch(topic, record, DOWNLOAD_BYTES))[part];
    const link = document.createElement("a");
    link.href = URL.createObjectURL(
      new Blob(field ? [bytesOf(field)] : [], { type: "application/octet-stream" }),
    );
    link.download = `${topic}-${record.partition}-${record.offset}.${part}`;
    link.click();
    setTimeout(() => URL.revokeObjectURL(link.href), 60_000);
  } catch (error) {
    update({ error: t("error.rejected", { problem: /** @type {Error} */ (error).message }) });
  }
}

/** @param {Field} field @param {string} format @param {() => import("../../dom.js").VNode | null} render */
function cached(field, format, render) {
  const formats = rendered.get(field) ?? new Map();
  rendered.set(field, formats);
  if (!formats.has(format)) formats.set(format, render());
  return formats.get(format);
}

/** @param {Field | null} field */
export function preview(field) {
  if (!field?.size) return h("i.muted", {}, field ? t("record.empty") : "null");
  return cached(field, "preview", () => {
    const text = textOf(field);
    const isCut = bytesOf(field).length < field.size;
    const shown = text === null ? hex(bytesOf(field)) : printable(text.replace(/\s+/g, " "), 400);
    const tags = [text === null && "hex", isCut && size(field.size)].filter(Boolean);
    return h(
      "span.snippet",
      {},
      tags.map((tag) => h("span.tag", {}, tag)),
      h("bdi.mono", {}, shown),
    );
  });
}

/** @param {LogRecord} record */
export function statusBadges({ above_high_watermark: above, transaction }) {
  /** @type {Record<string, import("../../describe.js").Tone>} */
  const tones = { open: "warn", committed: "ok", aborted: "bad" };
  return [
    above && badge("warn", t("record.above")),
    transaction && badge(tones[transaction] ?? "idle", term("outcome_of", transaction)),
    !above && !transaction && h("span.muted", {}, t("legend.committed")),
  ];
}

/** @param {LogRecord} record */
export const copies = (record) =>
  record.replicas.map(({ broker, holds }, index) => {
    const kind = index === 0 ? "leader" : holds ? "isr" : "out";
    const title = t(
      index === 0
        ? "member.leader"
        : holds
          ? "record.holds"
          : holds === null
            ? "record.unknown"
            : "record.lacks",
    );
    return h("span.replica-chip", { class: kind, title }, broker, h("span.sr-only", {}, ` ${title} `));
  });

/** @param {Field} field @param {string} format */
function content(field, format) {
  return cached(field, format, () => {
    const props = { tabindex: 0, class: format };
    if (format !== "json") return h("pre", props, format === "hex" ? hexDump(field) : lossyText(field));
    const tokens = indentJson(textOf(field))?.map(({ kind, text }) =>
      kind ? h("span", { class: kind }, text) : text,
    );
    return tokens ? h("pre", props, tokens) : null;
  });
}

/** @param {string} topic @param {LogRecord} record @param {"key" | "value"} part @param {Opened} entry */
function fieldView(topic, record, part, entry) {
  const field = record[part];
  const title = h("h3", {}, term("column", part));
  if (!field)
    return h("div.field-head", {}, title, h("i.muted", {}, part === "key" ? "null" : t("produce.tombstone")));
  const isText = cached(field, "is_text", () => (textOf(field) === null ? null : title));
  const formats = ["json", "text", "hex"].filter((it) => it !== "json" || content(field, it));
  const format = entry.formats[part] ?? (isText ? formats[0] : "hex");
  const choose = (/** @type {string} */ it) => () => {
    entry.formats[part] = it;
    update();
  };
  const isCut = field.size > SHOWN_BYTES;
  return h(
    "div",
    { "data-part": part },
    h(
      "div.field-head",
      {},
      title,
      h("span.small.muted", {}, record.decoded ? t("record.decoded") : size(field.size)),
      formats.map((it) =>
        button(term("format", it), choose(it), { class: "quiet", "aria-pressed": it === format }),
      ),
      isText && !isCut && copyButton(textOf(field) ?? ""),
      field.size <= DOWNLOAD_BYTES &&
        iconButton("save", t("record.download"), () => download(topic, record, part)),
    ),
    content(field, format),
    isCut &&
      h(
        "p.small.muted",
        {},
        t(field.size <= DOWNLOAD_BYTES ? "record.cut" : "record.too_large", {
          shown: size(SHOWN_BYTES),
          size: size(field.size),
        }),
      ),
  );
}

/** @param {LogRecord} record */
function provenance(record) {
  const { producer, transaction, replicas } = record;
  const brokers = (/** @type {boolean | null} */ holds) =>
    replicas.filter((it) => it.holds === holds).map((it) => it.broker);
  const holders = [
    t("record.held_by", { brokers: brokers(true) }),
    brokers(false).length > 0 && t("record.missing_on", { brokers: brokers(false) }),
    brokers(null).length > 0 && t("record.unknown_on", { brokers: brokers(null) }),
  ];
  return definitions([
    [t("column.partition"), record.partition],
    [t("column.offset"), count(record.offset)],
    [
      record.log_append_time ? "LogAppendTime" : "CreateTime",
      `${dateTime(record.timestamp)} (${record.timestamp})`,
    ],
    [t("fact.epoch"), count(record.leader_epoch)],
    [t("producer"), producer ? t("record.producer", producer) : t("record.no_producer")],
    [t("column.replicas"), holders.filter(Boolean).join(" ")],
    [t("column.high_watermark"), t(record.above_high_watermark ? "record.above_text" : "record.below_text")],
    [
      t("record.transaction"),
      record.marker ? term("marker", record.marker) : term("transaction_text", transaction ?? "none"),
    ],
    [t("record.compression"), record.compression],
  ]);
}

/** @param {string} topic @param {LogRecord} record The row, which following keeps up to date. */
export function recordDetails(topic, record) {
  const entry = opened.get(idOf(topic, record));
  const full = entry?.full;
  const headers = full?.headers.map(([key, value]) => [preview(key), preview(value)]) ?? [];
  const contents = full
    ? [
        fieldView(topic, full, "key", entry),
        fieldView(topic, full, "value", entry),
        headers.length > 0 &&
          h("div.headers", { tabindex: 0 }, h("h3", {}, t("record.headers")), definitions(headers)),
      ]
    : [entry?.error ? notice("bad", nodeText(entry.error)) : empty(t("loading"))];
  return h("div.record-details", {}, h("div.stack", {}, contents), provenance(record));
}
