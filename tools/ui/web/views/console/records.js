// The records of a topic: where to scan, what to look for, and what was found.

/** @import { Formats, LogRecord, Scan } from "../../scan.js" */
import { h } from "../../dom.js";
import { count, dateTime, duration, size, t, term } from "../../i18n.js";
import { route, setParams } from "../../route.js";
import { recordId, useScan } from "../../scan.js";
import { ui, update } from "../../store.js";
import { keyForm } from "../access.js";
import { button, empty, icon, meter, nodeText } from "../widgets.js";
import { labelled, optionalNumber, options } from "./form.js";
import { readingFormats } from "./formats.js";
import { notice, wide } from "./parts.js";
import { copies, isOpen, preview, recordDetails, statusBadges, toggle } from "./record.js";

const STARTS = ["newest", "oldest", "offset", "time", "live"];
const FILTERS = ["key", "value", "header"];
const PARTS = ["key", "value"];
const COLUMNS = ["offset", "time", "key", "value", "status", "copies"];

let runs = 0;
/** @type {{topic: string, partition: number, offset: number} | null} */
let produced = null;

/** @param {{topic: string, partition: number, offset: number} | null} record The record that the user has just written. */
export function scanAgain(record = null) {
  runs++;
  produced = record;
  update();
}

/** @param {HTMLFormElement} form */
function apply(form) {
  const values = Object.fromEntries([...new FormData(form)].map(([name, value]) => [name, String(value)]));
  setParams({ offset: null, time: null, ...values, from: values.from === "newest" ? null : values.from });
  scanAgain();
}

/** @param {Record<string, string | undefined>} params @param {string} from @param {number} partitions */
function controls(params, from, partitions) {
  /** @param {{target: HTMLInputElement}} event */
  const onchange = ({ target: { form } }) => form?.reportValidity() && apply(form);
  /** @param {SubmitEvent & {currentTarget: HTMLFormElement}} event */
  const onsubmit = (event) => {
    event.preventDefault();
    apply(event.currentTarget);
  };
  /** @param {string} label @param {string} name @param {import("../../dom.js").Props} props */
  const field = (label, name, props) =>
    labelled(label, h("input", { name, value: params[name] ?? "", ...props }));
  const starts = options(STARTS.map((it) => [it, term("from", it)]));
  const filters = FILTERS.map((name) =>
    field(term("filter", name), name, {
      id: name === "key" && "search",
      type: "search",
      autocomplete: "off",
      maxlength: 1000,
      placeholder: { key: t("filter.exact"), header: "name=value" }[name],
    }),
  );
  const formats = PARTS.map((part) => {
    const name = `${part}_format`;
    const value = params[name] ?? "";
    return labelled(
      term("read_as", part),
      h("select", { name, value, onchange }, options(readingFormats(value))),
    );
  });
  return h(
    "form.scan-form",
    { onsubmit },
    labelled(t("from"), h("select", { name: "from", value: from, onchange }, starts)),
    from === "offset" && field(t("column.offset"), "offset", { type: "number", min: 0, placeholder: "0" }),
    from === "time" && field(t("column.time"), "time", { type: "datetime-local", step: 1 }),
    field(t("column.partition"), "partition", {
      type: "number",
      min: 0,
      max: partitions > 0 && partitions - 1,
      placeholder: t("all"),
    }),
    filters,
    formats,
    h("button", {}, icon("search"), t("scan.start")),
  );
}

/** @param {Scan} scan */
function statusLine(scan) {
  const { progress, end, running, follows, cancelled } = scan;
  const figures = progress && {
    n: scan.records.length,
    scanned: count(progress.scanned),
    total: count(progress.total),
    bytes: size(progress.bytes),
    time: duration(progress.ms),
  };
  const isFollowing = follows && !running && !cancelled;
  const stop = button(t(isFollowing ? "producer.stop" : "scenario.cancel"), () => scan.cancel());
  const outcome = end?.reason === "complete" && end.unavailable ? "incomplete" : (end?.reason ?? "failed");
  const state = cancelled ? "cancelled" : running ? "running" : follows ? "live" : outcome;
  const limits = progress && { bytes: size(progress.max_bytes), time: duration(progress.max_ms) };
  return h(
    "div.scan-status",
    { id: "scan", "data-state": state },
    h("b", { role: "status", class: isFollowing && "toned ok" }, term("scan", state, { ...limits })),
    h(
      "span.muted",
      {},
      figures && !isFollowing && t("scan.progress", figures),
      scan.skipped && t("scan.skipped"),
    ),
    running && limits && h("span.muted", {}, t("scan.limits", limits)),
    running && meter(progress ? progress.scanned / progress.total : 0, "info"),
    (running || isFollowing) && stop,
  );
}

/** @param {string} topic @param {LogRecord} record @param {Formats} formats */
function recordRows(topic, record, formats) {
  const open = isOpen(topic, record, formats);
  const place = [
    icon(open ? "down" : "right"),
    h("span.muted", {}, `${record.partition} /`),
    count(record.offset),
  ];
  const label = t("record.name", record);
  const [date, time] = dateTime(record.timestamp).split(" ");
  const cells = [
    button(place, () => toggle(topic, record, formats), {
      class: "link",
      "aria-expanded": open,
      title: label,
    }),
    h("time", {}, h("span.muted", {}, date), " ", time),
    !record.marker && preview(record.key),
    record.marker ? h("i.muted", {}, term("marker", record.marker)) : preview(record.value),
    statusBadges(record),
    copies(record),
  ];
  /** @param {MouseEvent & {target: Element}} event */
  const onclick = ({ target }) =>
    !target.closest("button") && !getSelection()?.toString() && toggle(topic, record, formats);
  return h(
    "tbody",
    { "data-record": recordId(record) },
    h(
      "tr.record",
      { onclick },
      cells.map((cell) => h("td", {}, cell)),
    ),
    open &&
      h("tr", {}, h("td.details", { colspan: COLUMNS.length }, recordDetails(topic, record, scanAgain))),
  );
}

/** @param {string} topic @param {number} partitions */
export function recordsTab(topic, partitions) {
  const { params } = route();
  const from = STARTS.find((it) => it === params.from) ?? "newest";
  const formats = { key_format: params.key_format, value_format: params.value_format };
  const request = {
    topic,
    ...formats,
    partition: optionalNumber(params.partition),
    oldest_first: from !== "newest" && from !== "live",
    offset: from === "offset" ? optionalNumber(params.offset) : undefined,
    time_ms: from === "time" && params.time ? new Date(params.time).getTime() : undefined,
    ...Object.fromEntries(FILTERS.map((name) => [name, params[name]])),
  };
  const scan = useScan(request, from === "live", [runs, ui.key]);
  if (scan.error?.code === "bad_key") return keyForm("records");
  const { records, end, error } = scan;
  const head = h(
    "thead",
    {},
    h(
      "tr",
      {},
      COLUMNS.map((it) => h("th", { scope: "col" }, term("record_column", it))),
    ),
  );
  const list = h(
    "table.data.records",
    {},
    head,
    records.map((it) => recordRows(topic, it, formats)),
  );
  const problems = end?.problems.map(([index, why]) =>
    h("span.small.block", {}, `${topic}-${index}: `, nodeText(why)),
  );
  const isFiltered = FILTERS.some((name) => params[name]) || request.offset || request.time_ms;
  const canContinue = end && Object.keys(end.remaining).length > 0 && !scan.follows && !scan.cancelled;
  return h(
    "section.panel",
    { id: "records", "aria-label": t("tab.records") },
    controls(params, from, partitions),
    produced?.topic === topic && notice("ok", t("produce.done", produced)),
    error && notice("bad", nodeText(error.message)),
    end &&
      end.unavailable > 0 &&
      notice("warn", h("b", {}, t("scan.unavailable", { n: end.unavailable })), ...(problems ?? [])),
    end?.undecoded && notice("warn", t("scan.undecoded"), " ", nodeText(end.undecoded)),
    statusLine(scan),
    records.length
      ? wide(t("tab.records"), list)
      : end && !end.unavailable && !canContinue && empty(t(isFiltered ? "scan.no_match" : "scan.empty")),
    canContinue &&
      h(
        "div.pager",
        {},
        button(t(end.reason === "limit" ? "scan.more" : "scan.continue"), () => scan.more()),
      ),
  );
}
