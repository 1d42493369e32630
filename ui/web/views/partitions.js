// All partitions: a map with one mark each, and a searchable list with the worst first.

/** @import { Partition, State } from "../schema.js" */
import { partitionName, STATUSES, statusTone } from "../describe.js";
import { h } from "../dom.js";
import { count, t, term } from "../i18n.js";
import { keyOf, shownPartitions, ui, update } from "../store.js";
import { watch } from "../stream.js";
import { membership } from "./replicas.js";
import { badge, button, checkbox, empty, onValue, panel, scrollable, table } from "./widgets.js";

const MAX_ROWS = 12;
const MARK_PX = 12;
/** The map has at most this many rows. Beyond that, a mark stands for the worst of several partitions. */
const MAP_ROWS = 12;
const SHAPES = { ok: "h9v9h-9z", warn: "m4.5 0l5 9h-10z", bad: "m4.5-1l5.5 5.5l-5.5 5.5l-5.5-5.5z" };

/** @param {Partition} a @param {Partition} b */
const bySeverity = (a, b) => STATUSES.indexOf(a.status) - STATUSES.indexOf(b.status);

/** @param {Partition} a @param {Partition} b */
function byName(a, b) {
  if (a.topic === b.topic) return a.partition - b.partition;
  return Number(a.topic.startsWith("__")) - Number(b.topic.startsWith("__")) || (a.topic < b.topic ? -1 : 1);
}

/** @param {Partition} partition */
function select(partition) {
  watch({ selected: keyOf(partition) });
  document.getElementById("replicas")?.scrollIntoView({ block: "nearest" });
}

/**
 * Draws one path for each tone, so that thousands of partitions cost three elements.
 * @param {Partition[]} partitions
 */
function mapView(partitions) {
  const columns = innerWidth < 700 ? 28 : 72;
  const each = Math.ceil(partitions.length / (columns * MAP_ROWS));
  const marks = Array.from(
    { length: Math.ceil(partitions.length / each) },
    (_, index) => partitions.slice(index * each, (index + 1) * each).sort(bySeverity)[0],
  );
  const paths = Object.entries(SHAPES).map(([tone, shape]) => {
    const shapes = marks.map((it, index) =>
      statusTone(it.status) === tone
        ? `M${(index % columns) * MARK_PX + 1} ${Math.floor(index / columns) * MARK_PX + 1}${shape}`
        : "",
    );
    return h("path", { class: tone, d: shapes.join("") });
  });
  /** @param {MouseEvent & {currentTarget: Element}} event */
  const onclick = (event) => {
    const { left, top, width } = event.currentTarget.getBoundingClientRect();
    const [column, row] = [event.clientX - left, event.clientY - top].map((px) =>
      Math.floor((px / width) * columns),
    );
    const mark = marks[row * columns + column];
    if (mark) select(mark);
  };
  const viewBox = `0 0 ${columns * MARK_PX} ${Math.ceil(marks.length / columns) * MARK_PX}`;
  return h(
    "div.map",
    {},
    h("svg", { viewBox, onclick, "aria-hidden": true }, paths),
    h("p.small.muted", {}, t("partitions.map", { each, rows: MAX_ROWS, total: count(partitions.length) })),
  );
}

/** @param {Partition} partition @param {boolean} shown */
function partitionRow(partition, shown) {
  const replicas = partition.replicas.map((id) => {
    const member = membership(partition, id);
    const title = term("member", member);
    return h("span.replica-chip", { class: member, title }, id, h("span.sr-only", {}, ` ${title} `));
  });
  return [
    button(h("bdi", {}, partitionName(partition)), () => select(partition), {
      class: "link",
      "aria-current": shown,
    }),
    badge(statusTone(partition.status), term("status", partition.status)),
    replicas,
    count(partition.log_end),
    count(partition.high_watermark),
  ];
}

/** @param {State} state */
export function partitionsView(state) {
  if (!state.partitions.size) return null;
  const search = ui.search.trim().toLowerCase();
  const shown = shownPartitions(state);
  const matches = [...state.partitions.values()]
    .filter((it) => !ui.problemsOnly || it.status !== "healthy")
    .filter((it) => !search || partitionName(it).toLowerCase().includes(search))
    .sort(byName);
  const rows = matches
    .toSorted(bySeverity)
    .slice(0, MAX_ROWS)
    .map((it) => partitionRow(it, shown.includes(keyOf(it))));
  const label = t("partitions.search");
  const tools = [
    checkbox(t("partitions.problems"), ui.problemsOnly, (problemsOnly) => update({ problemsOnly })),
    h("input", {
      id: "search",
      type: "search",
      placeholder: label,
      "aria-label": label,
      value: ui.search,
      oninput: onValue((value) => update({ search: value })),
    }),
  ];
  const columns = ["partition", "status", "replicas", "leo", "high_watermark"];
  return panel(
    "partitions",
    t("column.partitions"),
    tools,
    matches.length > MAX_ROWS && mapView(matches),
    rows.length ? scrollable(t("column.partitions"), table(columns, rows)) : empty(t("partitions.none")),
  );
}
