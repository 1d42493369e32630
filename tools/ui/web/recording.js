// A bounded sequence of records that can return the state at any time.

/** @import { State } from "./schema.js" */
/** @import { StreamRecord } from "./records.js" */
import { t } from "./i18n.js";
import { apply, EMPTY, parse, rowCount, snapshotOf } from "./records.js";

const CHECKPOINT_INTERVAL = 200;
/** Each redraw needs the state of a second ago, which must not be rebuilt from a checkpoint. */
const RECENT_STATES = 8;
/** Parsing yields to the browser after this long. */
const SLICE_MS = 30;
const LIVE_BYTES = 32 << 20;
export const FILE_BYTES = 64 << 20;
/** Records further apart than this have an unrecorded period between them. */
export const GAP_MS = 2000;

export class Recording {
  /** @type {{record: StreamRecord, bytes: number, health: string, checkpoint: State | null}[]} */
  entries = [];
  /** @type {number | null} The number of the file's last line, if it was cut off and skipped. */
  cutLine = null;
  /** The lines that were skipped for their unknown type: how many, and the number of the first. */
  unknown = { n: 0, line: 0 };
  #bytes = 0;
  #untilCheckpoint = 0;
  #state = EMPTY;
  /** @type {StreamRecord[]} Records that `#state` lacks. Applying them together copies each table once. */
  #unapplied = [];
  /** @type {Map<object, State>} The states that were computed last, by their entry. */
  #recent = new Map();

  /**
   * Reads JSON lines. The error names the first bad line.
   * @param {string} text
   */
  static async parse(text) {
    const recording = new Recording();
    const lines = text.split(/\r\n?|\n/);
    let resumed = performance.now();
    for (const [index, line] of lines.entries()) {
      if (performance.now() - resumed > SLICE_MS) {
        await new Promise((resolve) => setTimeout(resolve));
        resumed = performance.now();
      }
      try {
        if (!line.trim()) continue;
        const record = parse(line);
        if (record) recording.append(record, line.length);
        else recording.unknown = { n: recording.unknown.n + 1, line: recording.unknown.line || index + 1 };
      } catch (cause) {
        const error = /** @type {Error} */ (cause);
        const cut = error.cause instanceof SyntaxError && index === lines.length - 1;
        if (cut && recording.entries.length) recording.cutLine = index + 1;
        else throw new Error(t("file.line", { line: index + 1, problem: error.message }), { cause });
      }
    }
    if (!recording.entries.length) throw new Error(t("file.empty"));
    return recording;
  }

  get latest() {
    if (this.#unapplied.length) {
      this.#state = apply(this.#state, this.#unapplied.splice(0));
      this.#remember(this.entries[this.entries.length - 1], this.#state);
    }
    return this.#state;
  }

  /** @param {object} entry @param {State} state */
  #remember(entry, state) {
    this.#recent.set(entry, state);
    const [oldest] = this.#recent.keys();
    if (this.#recent.size > RECENT_STATES) this.#recent.delete(oldest);
  }

  get start() {
    return this.entries[0]?.record.time_ms ?? 0;
  }

  get end() {
    return this.latest.time;
  }

  /** @param {StreamRecord} record @param {number} bytes */
  append(record, bytes) {
    if (!this.entries.length && record.type !== "snapshot") throw new Error(t("file.snapshot"));
    const health = record.tables.meta?.health?.status ?? this.entries.at(-1)?.health ?? "";
    const count = this.entries.push({ record, bytes, health, checkpoint: null });
    this.#unapplied.push(record);
    this.#bytes += bytes;
    if (--this.#untilCheckpoint > 0) return;
    this.entries[count - 1].checkpoint = this.latest;
    // Large states get fewer checkpoints, which keeps memory proportional to the input.
    this.#untilCheckpoint = Math.max(CHECKPOINT_INTERVAL, rowCount(this.latest) / 10);
  }

  /** Drops the oldest records, a checkpoint at a time, until the rest fit the limit. */
  trim(limit = LIVE_BYTES) {
    while (this.#bytes > limit) {
      const next = this.entries.findIndex((entry, index) => index > 0 && entry.checkpoint);
      if (next < 0) return;
      for (const entry of this.entries.splice(0, next)) this.#bytes -= entry.bytes;
    }
  }

  /**
   * Returns a recording that begins with the records of `older` from before this one's start.
   * @param {Recording} older
   */
  after(older) {
    const merged = new Recording();
    const earlier = older.entries.filter((entry) => entry.record.time_ms < this.start);
    for (const { record, bytes } of [...earlier, ...this.entries]) merged.append(record, bytes);
    return merged;
  }

  /** @param {number} time */
  #indexAt(time) {
    return Math.max(
      0,
      this.entries.findLastIndex((entry) => entry.record.time_ms <= time),
    );
  }

  /** @param {number} time */
  stateAt(time) {
    const index = this.#indexAt(time);
    /** @param {number} at */
    const known = (at) => this.entries[at]?.checkpoint ?? this.#recent.get(this.entries[at]);
    const first = this.entries.findLastIndex((_, at) => at <= index && known(at));
    const records = this.entries.slice(first + 1, index + 1).map((entry) => entry.record);
    const state = apply(known(first) ?? EMPTY, records);
    if (records.length) this.#remember(this.entries[index], state);
    return state;
  }

  /**
   * Returns `time`, or the end of the unrecorded period that contains it.
   * @param {number} time
   */
  skipGap(time) {
    const index = this.#indexAt(time);
    const [previous, next] = this.entries.slice(index, index + 2).map((entry) => entry.record.time_ms);
    return next - previous > GAP_MS && time > previous ? next : time;
  }

  /** Returns JSON lines that `Recording.parse` accepts. */
  lines() {
    const records = this.entries.map((entry) => entry.record);
    records[0] = snapshotOf(this.entries[0]?.checkpoint ?? EMPTY);
    return records.map((record) => `${JSON.stringify(record)}\n`);
  }
}
