// Fetcher threads: what limits a follower that is behind, and how each thread spends its time.

/** @import { ClusterNode, State } from "../schema.js" */
/** @typedef {ClusterNode["fetchers"][number]} Thread */
import { staleness } from "../describe.js";
import { h } from "../dom.js";
import { byteRate, count, duration, printable, t, term, translated } from "../i18n.js";
import { setFetchers } from "../lab.js";
import { labLock, ui, update } from "../store.js";
import {
  commandLine,
  empty,
  explainInvalid,
  labButton,
  onValue,
  panel,
  percent,
  scrollable,
  table,
  withCode,
} from "./widgets.js";

const MAX_ROWS = 100;
/** The activities in the order of a fetch. The bar leaves the idle time empty, at its end. */
const ACTIVITIES = [
  "round_trip",
  "leader_read",
  "receiving",
  "appending",
  "throttled",
  "backing_off",
  "unknown",
  "idle",
];

/**
 * Returns the thread's activities with their percentages. A recording of release 0.8.0 has only the time for appends.
 * @param {Thread} thread
 * @returns {[string, number][]}
 */
function activities(thread) {
  const appending = thread.busy_percent ?? 0;
  /** @type {Record<string, number>} */
  const shares = thread.shares ?? { appending, unknown: 100 - appending };
  return ACTIVITIES.filter((name) => shares[name] > 0).map((name) => [name, shares[name]]);
}

/** @param {[string, number]} share */
const shareText = ([name, share]) => `${term("activity", name)} ${share}%`;

/** @param {Thread} thread A bar of the thread's time, above its largest share, its round trip and its CPU time. */
function timeBar(thread) {
  const shares = activities(thread);
  const all = shares.map(shareText).join(", ");
  const parts = shares.map(([name, share]) =>
    h("span", { class: name, style: { width: percent(share / 100) } }),
  );
  const caption = [
    ...shares
      .toSorted((a, b) => b[1] - a[1])
      .slice(0, 1)
      .map(shareText),
    thread.round_trip_us != null && `RTT ${duration(thread.round_trip_us / 1000)}`,
    thread.cpu_percent != null && `CPU ${thread.cpu_percent}%`,
  ];
  return [
    h("span.time-bar", { role: "img", title: all, "aria-label": all }, parts),
    h("span.time-caption", {}, caption.filter(Boolean).join(" · ")),
  ];
}

/** @param {Thread[]} threads Names the colours that their bars have. */
function legend(threads) {
  const shown = new Set(threads.flatMap(activities).map(([name]) => name));
  const entries = ACTIVITIES.filter((name) => shown.has(name)).map((name) =>
    h("span", {}, h("span.time-bar", {}, h("span", { class: name })), term("activity", name)),
  );
  return h("p.time-legend", {}, entries);
}

/** @param {State} state @param {ClusterNode} node */
function bottleneck(state, { bottleneck: it }) {
  if (!it) return null;
  const text = withCode(printable(translated(it.text, it.zh), 1000));
  return h("p.bottleneck.warn", {}, text, it.command && labLock() && [" ", commandLine(state, it.command)]);
}

/**
 * The form that changes a broker's thread count. It starts with the first broker that is behind.
 * @param {State} state
 * @param {ClusterNode[]} brokers
 */
function threadsForm(state, brokers) {
  const chosen = brokers.find((it) => it.id === ui.fetchersDraft.broker) ?? brokers[0];
  if (!chosen) return null;
  const isRunning = state.meta.scenario?.status === "running";
  if (labLock() || isRunning)
    return h("p.small.muted", {}, withCode(t(isRunning ? "fetchers.scenario" : "fetchers.how")));

  const threads = ui.fetchersDraft.threads ?? String(chosen.fetchers_per_leader);
  /** @param {Event} event */
  const onsubmit = (event) => {
    event.preventDefault();
    setFetchers(chosen.id, Number(threads));
  };
  const broker = h(
    "select",
    {
      name: "broker",
      value: chosen.id,
      oninput: onValue((id) => update({ fetchersDraft: { broker: Number(id) } })),
    },
    brokers.toSorted((a, b) => a.id - b.id).map((it) => h("option", {}, String(it.id))),
  );
  const input = h("input", {
    name: "threads",
    type: "number",
    min: 1,
    max: 255,
    required: true,
    value: threads,
    oninput: onValue((text) => update({ fetchersDraft: { broker: chosen.id, threads: text } })),
    oninvalid: explainInvalid,
  });
  return h(
    "form.fetchers-form",
    { onsubmit },
    h("label", {}, "Broker", broker),
    h("label", {}, "num.replica.fetchers", input),
    labButton(t("fetchers.set"), null, { type: "submit" }),
  );
}

/** @param {State} state */
export function fetchersView(state) {
  const nodes = [...state.nodes.values()].filter((node) => !staleness(state, node));
  // The followers that are behind come first, so that their threads are on the screen.
  nodes.sort((a, b) => Number(!a.bottleneck) - Number(!b.bottleneck));
  const all = nodes.flatMap((node) => node.fetchers.map((it) => ({ ...it, broker: node.id })));
  const threads = all.slice(0, MAX_ROWS);
  const rows = threads.map((it) => [
    h("span.nowrap", {}, h("b", {}, `${it.source} → ${it.broker}`), h("span.muted", {}, ` #${it.index}`)),
    count(it.partitions),
    count(it.lag),
    h("span.nowrap", {}, byteRate(it.bytes_per_s)),
    timeBar(it),
  ]);
  const columns = ["thread", "partitions", "lag", "throughput", "time_spent"];
  const brokers = nodes.filter((node) => node.fetchers_per_leader != null);
  return panel(
    "fetchers",
    t("fetchers"),
    all.length > MAX_ROWS &&
      h("p.small.muted", {}, t("fetchers.first", { limit: MAX_ROWS, total: all.length })),
    nodes.map((node) => bottleneck(state, node)),
    rows.length ? scrollable(t("fetchers"), table(columns, rows)) : empty(t("fetchers.none")),
    rows.length > 0 && h("div.panel-body", {}, legend(threads), threadsForm(state, brokers)),
  );
}
