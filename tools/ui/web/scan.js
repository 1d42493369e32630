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
 *   topic_id: string | null, unavailable: number, problems: [number, string][], undecoded: string | null}} End
 * @typedef {{key_format?: string, value_format?: string}} Formats
 */

export const PAGE_RECORDS = 50;
export const MAX_RECORDS = 500;
const FOLLOW_MS = 1000;
/** Bounds the cost of looking at unsettled records again, which lasts for as long as a replica is down. */
const REFRESH_OFFSETS = 500;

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
 * @param {Formats} formats
 */
export async function fetchRecord(topic, { partition, offset }, bytes, formats) {
  /** @type {LogRecord[]} */
  const found = [];
  const request = {
    topic,
    partition,
    ranges: { [partition]: [offset, offset + 1] },
    limit: 1,
    field_bytes: bytes,
    ...formats,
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

  /** Continues where the scan stopped. A full list starts again from there. */
  more() {
    if (this.records.length + PAGE_RECORDS > MAX_RECORDS) this.records = [];
    this.#scan({ ranges: this.end?.remaining, topic_id: this.end?.topic_id });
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

  /** @param {object} position */
  async #collect(position) {
    /** @type {LogRecord[]} */
    const found = [];
    const request = { ...this.request, ...position, topic_id: this.end?.topic_id, limit: 2 * PAGE_RECORDS };
    const end = await run(
      request,
      this.#controller.signal,
      (line) => line.type === "record" && found.push(line),
    );
    return { found, end };
  }

  /** Reads again what may have changed through a commit, an abort, a replica's copy or a truncation. */
  async #refresh() {
    /** @type {Record<string, number[]>} */
    const ranges = {};
    for (const { partition, offset } of this.records
      .filter(isUnsettled)
      .sort((a, b) => b.offset - a.offset)) {
      const range = (ranges[partition] ??= [offset, offset + 1]);
      if (range[1] - offset <= REFRESH_OFFSETS) range[0] = offset;
    }
    if (!Object.keys(ranges).length) return;
    const { found, end } = await this.#collect({ ranges });
    /** @param {LogRecord} it */
    const wasRead = ({ partition, offset }) =>
      partition in ranges &&
      offset >= (end.remaining[partition]?.[1] ?? ranges[partition][0]) &&
      offset < ranges[partition][1];
    this.#merge(
      found,
      this.records.filter((it) => !wasRead(it)),
    );
  }

  /** @param {LogRecord[]} found @param {LogRecord[]} kept */
  #merge(found, kept) {
    const unique = new Map([...kept, ...found].map((it) => [recordId(it), it]));
    const sorted = [...unique.values()].sort(
      (a, b) => b.timestamp - a.timestamp || a.partition - b.partition || b.offset - a.offset,
    );
    this.records = sorted.slice(0, 2 * PAGE_RECORDS);
  }

  async #follow() {
    const { signal } = this.#controller;
    const since = { ...this.end?.ends };
    while (!signal.aborted && this.error?.code !== "bad_key") {
      await new Promise((resolve) => setTimeout(resolve, FOLLOW_MS));
      if (document.hidden) continue;
      try {
        await this.#refresh();
        const { found, end } = await this.#collect({ since });
        this.skipped ||= Object.keys(end.remaining).some((partition) => partition in end.ends);
        this.#merge(found, this.records);
        Object.assign(this, { end, error: null });
        Object.assign(since, end.ends);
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
