// The connection to the server's record stream.

import { t } from "./i18n.js";
import { Recording } from "./recording.js";
import { parse } from "./records.js";
import { ui, update } from "./store.js";

const SILENCE_MS = 4000;
const RETRY_MS = 1000;

/** @type {EventSource | null} */
let source = null;
let timer = 0;

/** Opens the stream for the chosen partitions. A hidden tab or an open file needs none, which lets the server idle. */
export function connect() {
  source?.close();
  clearTimeout(timer);
  if (document.hidden || ui.file) return update({ connection: "connecting" });
  const partitions = [...new Set([ui.selected, ...ui.pinned])].filter(Boolean).join(",");
  source = new EventSource(partitions ? `v1/live?${new URLSearchParams({ partitions })}` : "v1/live");
  source.onmessage = (message) => receive(message.data);
  source.onerror = retry;
  timer = setTimeout(retry, SILENCE_MS);
}

function retry() {
  source?.close();
  clearTimeout(timer);
  timer = setTimeout(connect, RETRY_MS);
  update({ connection: "lost" });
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
    update({ error: t("error.stream", { problem: /** @type {Error} */ (error).message }) });
    return retry();
  }
  ui.live.trim();
  if (ui.live.entries.length === 1) loadHistory();
  if (ui.connection !== "live") loadScenarios();
  update({ connection: "live" });
}

/** Adds what the server recorded before this page was opened. */
async function loadHistory() {
  try {
    const text = await (await fetch("v1/recording")).text();
    if (text) update({ live: ui.live.after(Recording.parse(text)) });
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

/** @param {Partial<Pick<typeof ui, "selected" | "pinned">>} choice */
export function watch(choice) {
  update(choice);
  connect();
}
