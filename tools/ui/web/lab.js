// Requests to the lab: actions, predictions, the producer and scenarios.

/** @import { ActionRequest, ClusterNode, State } from "./schema.js" */
import { change, send, showError } from "./api.js";
import { ui, update } from "./store.js";

/**
 * Lists what can be done to a node in its present state.
 * @param {State} state
 * @param {ClusterNode} target
 * @returns {ActionRequest[]}
 */
export function actionsFor(state, target) {
  const node = target.id;
  /** @param {string[]} names */
  const plain = (...names) => names.map((action) => ({ action, node }));
  if (target.state === "exited") return plain("start");
  if (target.state === "paused") return plain("resume", "kill");
  const common = plain(...(target.faults.length ? ["heal"] : []), "kill", "stop", "pause", "restart");
  if (target.role === "controller") return common;
  const peers = [...state.nodes.values()].filter((it) => it.role !== "controller" && it.id !== node);
  const voters = [...state.nodes.values()].filter((it) => it.role !== "broker");
  return [
    ...common,
    { action: "slow_disk", node, delay_ms: 1000 },
    { action: "slow_link", node, delay_ms: 200 },
    ...plain("stop_fetching"),
    ...peers.map((peer) => ({ action: "cut", node, peer: peer.id })),
    ...(voters.length > 1 ? voters : []).map((voter) => ({ action: "cut", node, controller: voter.id })),
    ...plain("cut"),
  ];
}

/** @param {ActionRequest} draft Whether it is a slow link without a valid delay or limit. */
export function lacksSlowness({ action, delay_ms: delay, bytes_per_s: rate }) {
  const values = [delay ?? 0, rate ?? 0];
  return (
    action === "slow_link" &&
    !(values.some(Boolean) && values.every((it) => Number.isSafeInteger(it) && it >= 0))
  );
}

/** @param {ActionRequest} draft The server takes no 0 for a delay or a limit that is left out. */
const withoutZeros = (draft) => ({
  ...draft,
  delay_ms: draft.delay_ms || null,
  bytes_per_s: draft.bytes_per_s || null,
});

/**
 * Shows an action with its predictions, without running it.
 * @param {ActionRequest} draft
 */
export async function previewAction(draft) {
  update({ dialog: "action", draft, preview: null, guess: null, error: null });
  if (lacksSlowness(draft)) return;
  const isShown = () => ui.dialog === "action" && ui.draft === draft;
  try {
    const { predictions } = await (await send("POST", "lab/predictions", withoutZeros(draft))).json();
    if (isShown()) update({ preview: predictions });
  } catch (error) {
    if (!isShown()) return;
    update({ preview: "failed" });
    showError(error);
  }
}

/** @param {ActionRequest} action @param {string | null} guess The write outcome that the user expects. */
export async function runAction(action, guess = null) {
  const healsAll = action.action === "heal" && action.node == null;
  const result = await (healsAll
    ? change("POST", "lab/heal")
    : change("POST", "lab/actions", withoutZeros(action)));
  if (result)
    update({ dialog: null, submittedGuess: guess ? { time: result.time_ms, outcome: guess } : null });
}

/**
 * Returns the producer's settings with the user's edits. It defaults to a topic of its own, so that it never
 * writes to the user's topics unless asked.
 * @param {State} state
 */
export function producerSettings(state) {
  const {
    topic = "lab",
    partition = 0,
    acks = "all",
    timeout_ms = 5000,
    per_second = 2,
  } = state.meta.producer ?? {};
  return { topic, partition, acks, timeout_ms, per_second, ...(ui.cursor === null && ui.producerDraft) };
}

/** Starts the producer, or applies the edited settings to the running one. */
export async function startProducer() {
  const result = await change("PUT", "lab/producer", producerSettings(ui.live.latest));
  if (result) update({ producerDraft: {}, selected: null });
}

export const stopProducer = () => change("DELETE", "lab/producer");

/** @param {number} broker @param {number} threads */
export async function setFetchers(broker, threads) {
  if (await change("PUT", "lab/fetchers", { broker, threads })) update({ fetchersDraft: { broker } });
}

/** @param {string} name */
export async function startScenario(name) {
  const result = await change("POST", `lab/scenarios/${name}`);
  if (result)
    update({ dialog: null, selected: null, producerDraft: {}, heldTrace: null, dismissedScenario: "" });
}

export const cancelScenario = () => change("DELETE", "lab/scenarios");
