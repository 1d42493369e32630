// The state of the page. Every change goes through `update`, which schedules one redraw.

/** @import { ActionRequest, Partition, Prediction, Scenario, State, Trace } from "./schema.js" */
import { Recording } from "./recording.js";
import { saveSetting, takeKey } from "./settings.js";

/** Partition statuses, worst first. */
export const STATUSES = [
  "no_leader",
  "leader_silent",
  "awaiting_directory",
  "below_min_isr",
  "waiting",
  "under_replicated",
  "healthy",
];

export const ui = {
  key: takeKey(),
  /** @type {string | null} The last key that the server has rejected. */
  rejectedKey: null,
  /** Whether the server of a secured cluster has rejected the key, or its absence. */
  needsKey: false,
  /** @type {"connecting" | "live" | "lost"} */
  connection: "connecting",
  /** @type {string | null} Why the connection is lost, if that is known. */
  streamError: null,
  /** Whether the stream stays open while the tab is hidden or shows a file. */
  keepRecording: false,
  live: new Recording(),
  /** @type {{name: string, recording: Recording} | null} */
  file: null,
  /** @type {number | null} The time shown, or null to follow the cluster. */
  cursor: null,
  playing: false,
  /** @type {string | null} The chosen partition, or null to follow the producer. */
  selected: null,
  /** @type {string[]} */
  pinned: [],
  search: "",
  problemsOnly: false,
  /** Whether lists and counts include the internal topics. */
  internal: false,
  partitionPage: 0,
  allEvents: false,
  /** @type {"action" | "scenarios" | "explain" | "help" | "form" | null} */
  dialog: null,
  /** @type {import("./views/console/form.js").Form | null} */
  form: null,
  /** The partition of the explain dialog. */
  explained: "",
  /** @type {ActionRequest} The choice in the action dialog. */
  draft: { action: "kill" },
  /** @type {Prediction[] | "failed" | null} */
  preview: null,
  /** Whether predictions are hidden until the user has guessed. */
  quiz: false,
  /** @type {string | null} */
  guess: null,
  /** @type {{time: number, outcome: string} | null} The guess for the action at that time. */
  submittedGuess: null,
  /** @type {Scenario[]} */
  scenarios: [],
  /** The finished scenario whose panel was closed, as JSON. */
  dismissedScenario: "",
  /** @type {string[]} The losses whose headlines were closed, as JSON. */
  dismissedLosses: [],
  /** @type {Record<string, string | number>} Producer settings that the server has not received yet. */
  producerDraft: {},
  /** @type {{broker?: number, threads?: string}} What the user has entered in the form for fetcher threads. */
  fetchersDraft: {},
  /** @type {Trace | null} The trace that is held for slow motion. */
  heldTrace: null,
  /** Whether a lab request is in flight. */
  busy: false,
  /** @type {string | null} */
  error: null,
};

export const changes = new EventTarget();
let scheduled = false;

/** @param {Partial<typeof ui>} values */
export function update(values = {}) {
  Object.assign(ui, values);
  if (scheduled) return;
  scheduled = true;
  queueMicrotask(() => {
    scheduled = false;
    changes.dispatchEvent(new Event("change"));
  });
}

/** @type {typeof saveSetting} */
export function prefer(name, value) {
  saveSetting(name, value);
  update();
}

/** Whether there is a cluster to return to. The server of `minikafka ui --replay` has none. */
export const hasLiveView = () => ui.live.latest.meta.cluster?.launcher !== "replay";

export const recording = () => ui.file?.recording ?? ui.live;

export const shownState = () => (ui.cursor === null ? ui.live.latest : recording().stateAt(ui.cursor));

/** Whether the page follows the cluster but no longer receives records. */
export const outdated = () => ui.cursor === null && ui.connection === "lost";

/** @param {{topic: string, partition: number}} it */
export const keyOf = (it) => `${it.topic}:${it.partition}`;

/** @param {{topic: string}} it */
export const isInternal = (it) => it.topic.startsWith("__");

/** The last result, and the sorted keys, which rarely change. */
let sorted = {
  of: new Map(),
  keys: [""],
  all: /** @type {Partition[]} */ ([]),
  external: /** @type {Partition[]} */ ([]),
};

/** @param {Partition} a @param {Partition} b */
const byName = (a, b) =>
  a.topic === b.topic
    ? a.partition - b.partition
    : +isInternal(a) - +isInternal(b) || (a.topic < b.topic ? -1 : 1);

/**
 * Returns the partitions by name, without the internal ones unless the user wants them.
 * @param {State} state
 */
export function visiblePartitions({ partitions }) {
  if (sorted.of !== partitions) {
    let { keys } = sorted;
    let all = keys.map((key) => partitions.get(key)).filter((it) => it !== undefined);
    if (all.length !== keys.length || all.length !== partitions.size) {
      all = [...partitions.values()].sort(byName);
      keys = all.map(keyOf);
    }
    sorted = {
      of: partitions,
      keys,
      all,
      external: all.slice(0, all.findLastIndex((it) => !isInternal(it)) + 1),
    };
  }
  return ui.internal ? sorted.all : sorted.external;
}

/**
 * Returns the worst of some partitions. The first wins a tie.
 * @param {State} state
 * @param {string[]} keys
 * @returns {string | undefined}
 */
export function worstPartition({ partitions }, keys) {
  /** @param {string} key */
  const rank = (key) => STATUSES.indexOf(partitions.get(key)?.status ?? "healthy");
  return keys.filter((key) => partitions.has(key)).sort((a, b) => rank(a) - rank(b))[0];
}

/**
 * Returns the keys of the partitions to draw in detail. The first is the user's choice, the one that the producer
 * has last written to, or else the worst, which the server always reports in detail.
 * @param {State} state
 */
export function shownPartitions(state) {
  const { producer } = state.meta;
  const first = visiblePartitions(state).at(0) ?? state.partitions.values().next().value;
  const candidates = [
    ui.selected,
    producer && keyOf(producer),
    worstPartition(state, [...state.details.keys()].sort()),
    first && keyOf(first),
  ];
  const selected = candidates.find((key) => key && state.partitions.has(key)) ?? "";
  return [...new Set([selected, ...ui.pinned])].filter((key) => state.partitions.has(key));
}

/** Returns the reason that topics, records and groups cannot be changed, or null. */
export function editLock() {
  const { cluster } = ui.live.latest.meta;
  const inContainer = cluster?.launcher === "container";
  if (ui.cursor !== null) return "past";
  if (ui.connection !== "live") return "offline";
  if (!cluster?.lab && !cluster?.edits) return inContainer ? "read_only_container" : "no_lab";
  if (!ui.key && inContainer) return "no_key_container";
  if (!ui.key) return cluster.launcher === "compose" ? "no_key_compose" : "no_key";
  if (ui.key === ui.rejectedKey) return "bad_key";
  return null;
}

/** Returns the reason that the lab's controls are disabled, or null. */
export function labLock() {
  const lock = editLock();
  const isLive = lock !== "past" && lock !== "offline";
  return isLive && ui.live.latest.meta.cluster?.launcher === "container" ? "no_lab_container" : lock;
}

/**
 * The header that the server of a secured cluster requires.
 * @returns {Record<string, string>}
 */
export function authorization() {
  return ui.key ? { Authorization: `Bearer ${ui.key}` } : {};
}
