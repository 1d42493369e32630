// All partitions: a map by topic, and a searchable list with the worst first.

/** @import { Partition, State } from "../schema.js" */
import { partitionName, statusTone } from "../describe.js";
import { h } from "../dom.js";
import { count, printable, t, term } from "../i18n.js";
import { href } from "../route.js";
import { keyOf, shownPartitions, STATUSES, ui, update, visiblePartitions } from "../store.js";
import { watch } from "../stream.js";
import { membership } from "./replicas.js";
import { badge, button, checkbox, empty, pager, panel, scrollable, searchBox, table } from "./widgets.js";

const MAX_ROWS = 12;
const MARK_PX = 12;
const MAP_TOPICS = 24;
const MAP_COLUMNS = 25;
/** A topic has at most this many marks. Beyond that, a mark stands for the worst of several partitions. */
const MAX_MARKS = 200;
const SHAPES = { ok: "h9v9h-9z", warn: "m4.5 0l5 9h-10z", bad: "m4.5-1l5.5 5.5l-5.5 5.5l-5.5-5.5z" };

/** @param {Partition} a @param {Partition} b */
const bySeverity = (a, b) => STATUSES.indexOf(a.status) - STATUSES.indexOf(b.status);

/** @param {Partition} partition */
function select(partition) {
  watch({ selected: keyOf(partition) });
  document.getElementById("replicas")?.scrollIntoView({ block: "nearest" });
}

/**
 * Draws one path for each tone, so that thousands of partitions cost three elements.
 * @param {Partition[]} partitions Those of one topic.
 * @param {number} maxMarks
 */
function topicMap(partitions, maxMarks) {
  const each = Math.ceil(partitions.length / maxMarks);
  const columns = Math.min(MAP_COLUMNS, Math.ceil(partitions.length / each));
  const marks = Array.from({ length: Math.ceil(partitions.length / each) }, (_, index) =>
    partitions
      .slice(index * each, (index + 1) * each)
      .reduce((worst, it) => (it.status !== worst.status && bySeverity(it, worst) < 0 ? it : worst)),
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
  const [{ topic }] = partitions;
  return h(
    "li",
    { title: t("partitions.map", { each }) },
    h(
      "p.small",
      {},
      h("a", { href: href(["topics", topic]) }, printable(topic, 32)),
      partitions.length > MAP_COLUMNS && h("span.muted", {}, ` ${partitions.length}`),
    ),
    h(
      "svg",
      { viewBox, onclick, "aria-hidden": true, style: { width: `${(columns * MARK_PX) / 16}rem` } },
      paths,
    ),
  );
}

/** @param {Partition[]} partitions */
function worstFirst(partitions) {
  const troubled = partitions.filter((it) => it.status !== "healthy").sort(bySeverity);
  return troubled.length ? [...troubled, ...partitions.filter((it) => it.status === "healthy")] : partitions;
}

/** @param {State} state A few partitions need no map while the lab's producer has the attention. */
export function mapView(state) {
  const partitions = visiblePartitions(state);
  if (partitions.length <= (state.meta.producer?.running ? MAX_ROWS : 1)) return null;
  const byTopic = Map.groupBy(partitions, (it) => it.topic);
  const names = [...new Set(worstFirst(partitions).map((it) => it.topic))];
  const maxMarks = names.length > 6 ? MAP_COLUMNS : MAX_MARKS;
  const others = names.length - MAP_TOPICS;
  return h(
    "ul.panel.map",
    { id: "map", "aria-label": t("partitions.by_topic") },
    names.slice(0, MAP_TOPICS).map((name) => topicMap(byTopic.get(name) ?? [], maxMarks)),
    others > 0 &&
      h("li.small", {}, h("a", { href: "#/topics" }, t("partitions.other_topics", { n: others }))),
  );
}

/** @param {Partition} partition */
export function replicaChips(partition) {
  return partition.replicas.map((id) => {
    const member = membership(partition, id);
    const title = term("member", member);
    return h("span.replica-chip", { class: member, title }, id, h("span.sr-only", {}, ` ${title} `));
  });
}

/** @param {Partition} partition @param {boolean} shown */
function partitionRow(partition, shown) {
  return [
    button(h("bdi", {}, partitionName(partition)), () => select(partition), {
      class: "link",
      "aria-current": shown,
    }),
    badge(statusTone(partition.status), term("status", partition.status)),
    replicaChips(partition),
    count(partition.log_end),
    count(partition.high_watermark),
  ];
}

/** @param {State} state */
export function partitionsView(state) {
  if (!state.partitions.size) return null;
  const search = ui.search.trim().toLowerCase();
  const shown = shownPartitions(state);
  const matches = visiblePartitions(state)
    .filter((it) => !ui.problemsOnly || it.status !== "healthy")
    .filter((it) => !search || partitionName(it).toLowerCase().includes(search));
  const pages = Math.ceil(matches.length / MAX_ROWS);
  const page = Math.max(0, Math.min(ui.partitionPage, pages - 1));
  const rows = worstFirst(matches)
    .slice(page * MAX_ROWS, (page + 1) * MAX_ROWS)
    .map((it) => partitionRow(it, shown.includes(keyOf(it))));
  const tools = [
    checkbox(t("topics.internal"), ui.internal, (internal) => update({ internal, partitionPage: 0 })),
    checkbox(t("partitions.problems"), ui.problemsOnly, (problemsOnly) =>
      update({ problemsOnly, partitionPage: 0 }),
    ),
    searchBox(t("partitions.search"), ui.search, (value) => update({ search: value, partitionPage: 0 })),
  ];
  const columns = ["partition", "status", "replicas", "leo", "high_watermark"];
  return panel(
    "partitions",
    t("column.partitions"),
    tools,
    rows.length ? scrollable(t("column.partitions"), table(columns, rows)) : empty(t("partitions.none")),
    pager({ page, pages, total: matches.length }, (partitionPage) => update({ partitionPage })),
  );
}
