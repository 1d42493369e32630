// The connection to the server's record stream.

import { t } from "./i18n.js";
import { Recording } from "./recording.js";
import { parse, snapshotOf } from "./records.js";
import { ui, update } from "./store.js";

const SILENCE_MS = 4000;
const RETRY_MS = 1000;

/** @type {EventSource | null} */
let source = null;
let timer = 0;
let clusterId = "";

/** Opens the stream for the chosen partitions, or closes it while it is not needed, so that the server idles. */
export function connect() {
  source?.close();
  clearTimeout(timer);
  if ((document.hidden || ui.file) && !ui.keepRecording) return update({ connection: "connecting" });
  const partitions = [...new Set([ui.selected, ...ui.pinned])].filter(Boolean).join(",");
  source = new EventSource(partitions ? `v1/live?${new URLSearchParams({ partitions })}` : "v1/live");
  source.onmessage = (message) => receive(message.data);
  source.onerror = () => {
    if (source?.readyState === EventSource.CLOSED) loadRejection(source.url);
    else update({ streamError: null });
    retry();
  };
  timer = setTimeout(retry, SILENCE_MS);
}

/**
 * Repeats a rejected request to read the reason, which EventSource does not expose.
 * @param {string} url
 */
async function loadRejection(url) {
  const response = await fetch(url, { signal: AbortSignal.timeout(SILENCE_MS) }).catch(() => null);
  if (!response || response.ok) return response?.body?.cancel();
  const body = await response.json().catch(() => null);
  if (ui.connection === "lost")
    update({ streamError: t("error.rejected", { problem: body?.error ?? response.status }) });
}

function retry() {
  source?.close();
  clearTimeout(timer);
  timer = setTimeout(connect, RETRY_MS);
  update({ connection: "lost" });
}

/** Starts a new timeline if another cluster has taken over the address. The id is empty until a node responds. */
function followCluster() {
  const { latest } = ui.live;
  const id = latest.meta.cluster?.id;
  if (id && clusterId && id !== clusterId) {
    const live = new Recording();
    live.append(snapshotOf(latest), 0);
    update({ live, cursor: ui.file ? ui.cursor : null });
  }
  clusterId = id || clusterId;
}

/** @param {string} line */
function receive(line) {
  clearTimeout(timer);
  timer = setTimeout(retry, SILENCE_MS);
  try {
    const record = parse(line);
    if (!record) return;
    ui.live.append(record, line.length);
  } catch (error) {
    update({ streamError: t("error.stream", { problem: /** @type {Error} */ (error).message }) });
    return retry();
  }
  followCluster();
  ui.live.trim();
  if (ui.live.entries.length === 1) loadHistory();
  if (ui.connection !== "live") loadScenarios();
  update({ connection: "live", streamError: null });
}

/** Adds what the server recorded before this page was opened. */
async function loadHistory() {
  const { live } = ui;
  try {
    const text = await (await fetch("v1/recording")).text();
    const older = text && (await Recording.parse(text));
    if (older && ui.live === live) update({ live: live.after(older) });
  } catch (error) {
    console.warn("The timeline starts now, because the earlier history did not load.", error);
  }
}

async function loadScenarios() {
  try {
    const { scenarios = [] } = await (await fetch("v1/lab/scenarios")).json();
    update({ scenarios });
  } catch (error) {
    console.warn("The scenarios did not load.", error);
  }
}

/** @param {Partial<Pick<typeof ui, "selected" | "pinned" | "keepRecording">>} choice */
export function watch(choice) {
  update(choice);
  connect();
}
