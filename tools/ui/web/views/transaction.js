// The last stable offset of a partition, and the transaction that holds it back.

/** @import { State } from "../schema.js" */
import { h } from "../dom.js";
import { count, printable, seconds, t, term } from "../i18n.js";

/**
 * The row stays between transactions, so that a busy producer does not make the page jump.
 * @param {State} state
 * @param {string} key
 */
export function transactionView(state, key) {
  const { last_stable_offset: stable, transaction } = state.details.get(key) ?? {};
  if (!transaction && !state.partitions.has("__transaction_state:0")) return null;
  const label = h(
    "b.nowrap",
    { title: t("glossary.stable") },
    h("span.swatch.unstable"),
    `${t("fact.stable")} ${count(stable)}`,
  );
  if (!transaction)
    return h("p.transaction", {}, label, stable != null && h("span.muted", {}, t("transaction.none")));
  const { status, producer_id: producer, transactional_id: id, times_out_at_ms: deadline } = transaction;
  const stuck = ["hanging", "coordinator_unavailable"].includes(status);
  return h(
    "p.transaction",
    {},
    label,
    h(
      "span",
      {},
      t("transaction.waits"),
      id && [h("bdi", {}, printable(id, 60)), " · "],
      t("transaction.producer", { producer }),
    ),
    h(
      "span.toned",
      { class: stuck ? "bad" : "info" },
      term("transaction", status, { time: seconds((deadline ?? 0) - state.time) }),
    ),
  );
}
