// The records that the server streams (diagnostics/lab/src/view.rs). Each schema both checks a value at run time and
// gives it a static type. Unknown fields are ignored, so recordings of newer versions still open.

/**
 * @template T
 * @typedef {(value: any, path: string) => T} Schema
 */

/** A value of the wrong type. The message is its path in the record. */
export class SchemaError extends Error {}

/** @type {(accepts: (value: any) => boolean) => Schema<any>} */
const check = (accepts) => (value, path) => {
  if (!accepts(value)) throw new SchemaError(path);
  return value;
};

/** @type {Schema<number>} */
const number = check(Number.isFinite);
/** @type {Schema<string>} */
const string = check((value) => typeof value === "string");
/** @type {Schema<boolean>} */
const boolean = check((value) => typeof value === "boolean");
/** @type {Schema<any[]>} */
const array = check(Array.isArray);
/** @type {Schema<number[]>} */
const pair = check((value) => Array.isArray(value) && value.length === 2 && value.every(Number.isFinite));
/** @type {Schema<number>} Unix milliseconds within the range of `Date`. */
export const time = check((value) => Number.isFinite(value) && value >= 0 && value < 8e15);
/** @type {Schema<Record<string, any>>} */
export const dictionary = check((value) => typeof value === "object" && value && !Array.isArray(value));

/** @type {<T>(schema: Schema<T>) => Schema<T | null | undefined>} */
const optional = (schema) => (value, path) => (value == null ? null : schema(value, path));
/** @type {<T>(schema: Schema<T>) => Schema<T[]>} */
const list = (schema) => (value, path) => array(value, path).map((item) => schema(item, path));
/** @type {<F extends Record<string, Schema<any>>>(fields: F) => Schema<{[K in keyof F]: ReturnType<F[K]>}>} */
const object = (fields) => (value, path) => {
  dictionary(value, path);
  for (const name in fields) fields[name](value[name], `${path}.${name}`);
  return value;
};
/** @type {Schema<Record<string, number>>} */
const counts = (value, path) => {
  list(number)(Object.values(dictionary(value, path)), path);
  return value;
};

const text = object({ en: string, zh: string });

const failedWrites = object({
  client_id: string,
  topic: string,
  partition: number,
  error: string,
  why: optional(string),
  count: number,
  ms_ago: number,
});

/** The fields beside `kind` depend on it (diagnostics/lab/src/write_status.rs). */
const writeStatus = object({
  kind: string,
  client: optional(failedWrites),
  outcome: optional(string),
  since_ms: optional(time),
  took_ms: optional(number),
  target: optional(object({ topic: string, partition: number, acks: string })),
  cause: optional(string),
  waiting_for: optional(list(number)),
});

/** Recordings of 0.8.0 and earlier have only `lost_offsets`. */
const lostRanges = optional(list(object({ first: number, last: number, records: number })));

/** The fields beside `kind` depend on it (diagnostics/lab/src/loss.rs). */
const loss = object({
  kind: string,
  topic: string,
  partition: number,
  lost: optional(number),
  lost_offsets: optional(list(number)),
  lost_ranges: lostRanges,
  leader: optional(number),
});

/** The rows of the `meta` table. */
export const META = {
  cluster: object({
    id: optional(string),
    lab: boolean,
    edits: optional(boolean),
    secure: optional(boolean),
    bootstrap: optional(list(list(string))),
    launcher: string,
    timers: object({ session_ms: number, lag_ms: number }),
    quorum: object({
      voters: number,
      responding: number,
      needed: number,
      active: optional(number),
      term: optional(number),
    }),
  }),
  health: object({
    status: string,
    problem: optional(string),
    problem_zh: optional(string),
    count: number,
    partitions: number,
    nodes: list(number),
    failed_writes: optional(list(failedWrites)),
  }),
  headlines: object({ writes: writeStatus, losses: list(loss) }),
  producer: object({
    running: boolean,
    topic: string,
    partition: number,
    acks: string,
    timeout_ms: number,
    per_second: number,
    counts,
    lost: number,
    lost_offsets: list(number),
    lost_ranges: lostRanges,
    found: optional(number),
    unchecked: optional(number),
  }),
  trace: object({
    write: number,
    complete: boolean,
    // Recordings of 0.7.0 have neither `batches` nor `silent`.
    batches: optional(
      list(
        object({
          outcome: string,
          progress: optional(string),
          error: optional(string),
          lacking: optional(list(object({ broker: number, state: string }))),
        }),
      ),
    ),
    silent: optional(list(object({ broker: optional(number) }))),
    steps: list(
      object({
        after_us: number,
        node: string,
        step: string,
        text: string,
        offset: optional(number),
        follower: optional(number),
        error: optional(string),
        why: optional(string),
      }),
    ),
  }),
  scenario: object({
    name: string,
    script: optional(object({ title: text, steps: list(text), conclusion: text })),
    status: string,
    step: number,
    error: optional(string),
    error_zh: optional(string),
    notes: list(text),
  }),
};

const replica = object({
  broker: number,
  role: optional(string),
  log_start: optional(number),
  log_end: optional(number),
  high_watermark: optional(number),
  epochs: optional(list(pair)),
  leader_sees: optional(number),
  leaves_isr: optional(object({ by: string, at_ms: pair })),
  held_until_ms: optional(time),
  outlook: optional(string),
  cause: optional(string),
});

const verdict = object({
  cause: string,
  outcome: string,
  after_ms: optional(number),
  error: optional(string),
  text: string,
  zh: optional(string),
  details: list(string),
  clients: list(list(string)),
  commands: list(string),
});

const prediction = object({
  kind: string,
  text,
  window_ms: pair,
  status: string,
  after_ms: optional(number),
  outcome: optional(string),
});

/** The row of each other table. */
export const TABLES = {
  nodes: object({
    id: number,
    role: string,
    state: string,
    exit: optional(string),
    seen_at_ms: optional(time),
    reason: optional(string),
    removed: optional(boolean),
    fenced: optional(boolean),
    fenced_at_ms: optional(pair),
    leads: number,
    raft: optional(object({ active: boolean })),
    fetchers: list(
      object({
        source: number,
        index: number,
        partitions: number,
        bytes_per_s: number,
        lag: optional(number),
        round_trip_us: optional(number),
        cpu_percent: optional(number),
        shares: optional(counts),
        busy_percent: optional(number),
      }),
    ),
    fetchers_per_leader: optional(number),
    bottleneck: optional(object({ text: string, zh: string, command: optional(string) })),
    faults: list(
      object({
        kind: string,
        peer: optional(string),
        delay_ms: optional(number),
        bytes_per_s: optional(number),
      }),
    ),
  }),
  partitions: object({
    topic: string,
    partition: number,
    replicas: list(number),
    isr: list(number),
    elr: list(number),
    leader: optional(number),
    leader_epoch: number,
    min_isr: number,
    log_end: optional(number),
    high_watermark: optional(number),
    waiting_for: list(number),
    status: string,
  }),
  details: object({
    proposed_isr: optional(list(number)),
    replicas: list(replica),
    verdict: optional(verdict),
    last_stable_offset: optional(number),
    transaction: optional(
      object({
        status: string,
        producer_id: number,
        transactional_id: optional(string),
        times_out_at_ms: optional(time),
      }),
    ),
  }),
  groups: object({
    group: string,
    state: string,
    members: number,
    lag: optional(number),
    partial: optional(boolean),
    partitions: list(
      object({ topic: string, partition: number, committed: optional(number), lag: optional(number) }),
    ),
  }),
  events: object({ node: number, time_ms: time, kind: string, text: string, folded: optional(number) }),
  writes: object({
    id: number,
    sent_at_ms: time,
    outcome: string,
    took_ms: optional(number),
    offset: optional(number),
    cause: optional(string),
    reason: optional(string),
    reason_zh: optional(string),
  }),
  requests: object({
    time_ms: time,
    api: optional(string),
    client_id: optional(string),
    broker: optional(number),
    text: string,
    error: optional(string),
    fault: optional(string),
  }),
  actions: object({
    id: number,
    time_ms: time,
    action: string,
    node: optional(number),
    peer: optional(number),
    controller: optional(number),
    predictions: list(prediction),
  }),
};

/**
 * @typedef {ReturnType<typeof text>} Text
 * @typedef {Partial<ReturnType<typeof writeStatus>> & {kind: string}} WriteStatus
 * @typedef {Partial<ReturnType<typeof loss>> & {kind: string, topic: string, partition: number}} Loss
 * @typedef {ReturnType<typeof replica>} Replica
 * @typedef {ReturnType<typeof prediction>} Prediction
 * @typedef {ReturnType<typeof TABLES.nodes>} ClusterNode
 * @typedef {ReturnType<typeof TABLES.partitions>} Partition
 * @typedef {ReturnType<typeof TABLES.events> & Record<string, any>} ClusterEvent
 * @typedef {ReturnType<typeof TABLES.writes>} Write
 * @typedef {ReturnType<typeof TABLES.requests>} ClientRequest
 * @typedef {ReturnType<typeof TABLES.actions>} Action
 * @typedef {ReturnType<typeof META.trace>} Trace
 * @typedef {{action: string, node?: number | null, peer?: number | null, controller?: number | null,
 *   delay_ms?: number | null, bytes_per_s?: number | null}} ActionRequest
 * @typedef {{name: string, chapter?: number | null, title: Text, summary: Text, steps: Text[],
 *   conclusion: Text}} Scenario
 * @typedef {{[K in keyof typeof META]?: ReturnType<(typeof META)[K]>}} Meta
 * @typedef {{[K in keyof typeof TABLES]: Map<string, ReturnType<(typeof TABLES)[K]>>}} Tables
 * @typedef {{time: number, meta: Meta} & Tables} State The cluster at one moment. Never modified.
 */
