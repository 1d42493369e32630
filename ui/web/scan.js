// Scans a topic for records, continues a scan, and follows the end of the logs.

/** @import { Field } from "./bytes.js" */
import { lines, RequestError, send } from "./api.js";
import { t } from "./i18n.js";
import { update } from "./store.js";

/**
 * @typedef {object} LogRecord
 * @property {number} partition
 * @property {number} offset
 * @property {number} timestamp
 * @property {boolean} log_append_time
 * @property {Field | null} key
 * @property {Field | null} value
 * @property {[Field, Field | null][]} headers
 * @property {number} header_count
 * @property {boolean} decoded Whether the key and value are JSON made from an internal topic's bytes.
 * @property {string | null} compression
 * @property {number | null} leader_epoch
 * @property {{id: number, epoch: number, sequence: number | null} | null} producer
 * @property {{broker: number, holds: boolean | null}[]} replicas The leader is first.
 * @property {boolean} above_high_watermark
 * @property {string | null} transaction
 * @property {string | null} marker
 *
 * @typedef {{scanned: number, total: number, bytes: number, ms: number, max_bytes: number, max_ms: number}} Progress
 * @typedef {Progress & {reason: string, remaining: Record<string, number[]>, ends: Record<string, number>,
 *   unavailable: number, problems: [number, string][]}} End
 */

export const PAGE_RECORDS = 50;
export const MAX_RECORDS = 500;
const FOLLOW_MS = 1000;

/** @param {LogRecord} record */
export const recordId = (record) => `${record.partition}:${record.offset}`;

/** @param {LogRecord} it Whether what the page says about it can still change. */
const isUnsettled = (it) =>
  it.above_high_watermark || it.transaction === "open" || it.replicas.some(({ holds }) => !holds);

/**
 * @param {object} request
 * @param {AbortSignal | undefined} signal
 * @param {(line: any) => void} receive Gets the records and the progress.
 * @returns {Promise<End>}
 */
async function run(request, signal, receive) {
  for await (const chunk of lines(await send("POST", "records", request, signal))) {
    for (const line of chunk.map((it) => JSON.parse(it))) {
      if (line.type === "end") return line;
      receive(line);
    }
  }
  throw new RequestError(t("error.network"), "network");
}

/**
 * Fetches one record with more of its bytes. Returns null if it no longer exists.
 * @param {string} topic
 * @param {LogRecord} record
 * @param {number} bytes
 */
export async function fetchRecord(topic, { partition, offset }, bytes) {
  /** @type {LogRecord[]} */
  const found = [];
  const request = {
    topic,
    partition,
    ranges: { [partition]: [offset, offset + 1] },
    limit: 1,
    field_bytes: bytes,
  };
  const end = await run(request, undefined, (line) => line.type === "record" && found.push(line));
  if (end.problems.length) throw new RequestError(end.problems[0][1], "unavailable");
  return found.at(0) ?? null;
}

export class Scan {
  /** @type {LogRecord[]} */
  records = [];
  /** @type {Progress | null} */
  progress = null;
  /** @type {End | null} */
  end = null;
  /** @type {RequestError | null} */
  error = null;
  running = false;
  cancelled = false;
  /** Whether following has passed over records, because more arrived than a page holds. */
  skipped = false;
  #controller = new AbortController();

  /** @param {object} request @param {boolean} follows */
  constructor(request, follows) {
    this.request = request;
    this.follows = follows;
    this.#scan({}).then(() => (follows ? this.#follow() : undefined));
  }

  cancel() {
    this.#controller.abort();
    Object.assign(this, { cancelled: true, running: false });
    update();
  }

  /** Continues where the scan stopped. A full list starts anew from there. */
  more() {
    if (this.records.length + PAGE_RECORDS > MAX_RECORDS) this.records = [];
    this.#scan({ ranges: this.end?.remaining });
    update();
  }

  /** @param {object} position */
  async #scan(position) {
    const { signal } = this.#controller;
    Object.assign(this, { running: true, end: null, error: null, progress: null });
    try {
      this.progress = this.end = await run({ ...this.request, ...position }, signal, (line) => {
        if (line.type === "record") this.records.push(line);
        else this.progress = line;
        update();
      });
    } catch (error) {
      if (!signal.aborted) this.#fail(error);
    }
    this.running = false;
    update();
  }

  /** @param {unknown} error */
  #fail(error) {
    this.error = error instanceof RequestError ? error : new RequestError(t("error.network"), "network");
  }

  /** Scans what is new, and again what may have changed: a commit, an abort, a replica's copy or a truncation. */
  async #follow() {
    const { signal } = this.#controller;
    const ends = { ...this.end?.ends };
    while (!signal.aborted && this.error?.code !== "bad_key") {
      await new Promise((resolve) => setTimeout(resolve, FOLLOW_MS));
      if (document.hidden) continue;
      const since = { ...ends };
      for (const it of this.records.filter(isUnsettled)) {
        since[it.partition] = Math.min(since[it.partition] ?? it.offset, it.offset);
      }
      /** @type {LogRecord[]} */
      const found = [];
      try {
        const request = { ...this.request, since, limit: 2 * PAGE_RECORDS };
        const end = await run(request, signal, (line) => line.type === "record" && found.push(line));
        const unread = Object.entries(end.remaining);
        this.skipped ||= unread.some(([partition, [, until]]) => until > (ends[partition] ?? 0));
        /** @param {LogRecord} it */
        const isReplaced = ({ partition, offset }) =>
          offset >= Math.min(end.ends[partition], end.remaining[partition]?.[1] ?? since[partition] ?? 0);
        const kept = this.records.filter((it) => !isReplaced(it));
        const merged = [...found, ...kept].sort((a, b) => b.timestamp - a.timestamp);
        Object.assign(this, { records: merged.slice(0, 2 * PAGE_RECORDS), end, error: null });
        Object.assign(ends, end.ends);
      } catch (error) {
        if (!signal.aborted) this.#fail(error);
      }
      update();
    }
  }
}

/** @type {{id: string, scan: Scan, used: boolean} | null} */
let current = null;

/**
 * Returns the scan for a request. It starts at the first redraw that calls this, and ends at one that does not.
 * @param {object} request
 * @param {boolean} follows
 * @param {unknown} attempt Another value scans again.
 */
export function useScan(request, follows, attempt) {
  const id = JSON.stringify([request, follows, attempt]);
  if (current?.id !== id) {
    current?.scan.cancel();
    current = { id, scan: new Scan(request, follows), used: true };
  }
  current.used = true;
  return current.scan;
}

export function releaseUnusedScan() {
  if (current?.used === false) {
    current.scan.cancel();
    current = null;
  }
  if (current) current.used = false;
}
