// A bounded sequence of records that can return the state at any time.

/** @import { State } from "./schema.js" */
/** @import { StreamRecord } from "./records.js" */
import { t } from "./i18n.js";
import { apply, EMPTY, parse, snapshotOf } from "./records.js";

const CHECKPOINT_INTERVAL = 200;
const LIVE_BYTES = 32 << 20;
export const FILE_BYTES = 64 << 20;
/** Records further apart than this have an unrecorded period between them. */
export const GAP_MS = 2000;

export class Recording {
  /** @type {{record: StreamRecord, bytes: number, health: string, checkpoint: State | null}[]} */
  entries = [];
  latest = EMPTY;
  #bytes = 0;

  /**
   * Reads JSON lines. The error names the first bad line.
   * @param {string} text
   */
  static parse(text) {
    const recording = new Recording();
    for (const [index, line] of text.split("\n").entries()) {
      try {
        const record = line.trim() ? parse(line) : null;
        if (record) recording.append(record, line.length);
      } catch (cause) {
        const problem = /** @type {Error} */ (cause).message;
        throw new Error(t("file.line", { line: index + 1, problem }), { cause });
      }
    }
    if (!recording.entries.length) throw new Error(t("file.empty"));
    return recording;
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
    this.latest = apply(this.latest, [record]);
    const checkpoint = this.entries.length % CHECKPOINT_INTERVAL === 0 ? this.latest : null;
    this.entries.push({ record, bytes, health: this.latest.meta.health?.status ?? "", checkpoint });
    this.#bytes += bytes;
  }

  /** Drops the oldest records, a checkpoint at a time, until the rest fit the limit. */
  trim(limit = LIVE_BYTES) {
    while (this.#bytes > limit && this.entries.length > CHECKPOINT_INTERVAL) {
      for (const entry of this.entries.splice(0, CHECKPOINT_INTERVAL)) this.#bytes -= entry.bytes;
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
    const first = index - (index % CHECKPOINT_INTERVAL);
    const records = this.entries.slice(first + 1, index + 1).map((entry) => entry.record);
    return apply(this.entries[first]?.checkpoint ?? EMPTY, records);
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
