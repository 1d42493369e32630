// The two headlines: the cluster's health, and whether writes succeed.

/** @import { ClusterEvent, State } from "../schema.js" */
/** @import { Tone } from "../describe.js" */
import {
  eventTitle,
  healthSentence,
  keyEvent,
  nodeName,
  partitionName,
  statusTone,
  verdictTone,
} from "../describe.js";
import { h } from "../dom.js";
import { clock, duration, printable, seconds, t, term } from "../i18n.js";
import { keyOf, outdated, shownPartitions, ui, update, visiblePartitions, worstPartition } from "../store.js";
import { button, icon } from "./widgets.js";

/** @typedef {{tone: Tone, title: string, detail: string}} Headline */

/** A write that has been pending for longer than this counts as waiting. */
const WAITING_MS = 700;
/** How long an unclean election stays a headline. */
const LOSS_MS = 300_000;
/** The title for each tone of a write's diagnosis. */
const PREDICTIONS = /** @type {const} */ ({
  ok: "writes.would_succeed",
  warn: "writes.would_wait",
  bad: "writes.would_fail",
  info: "writes.unknown",
  idle: "writes.unknown",
});

/** @param {State} state @returns {Headline} */
export function clusterHeadline(state) {
  if (outdated()) {
    const detail = state.time ? t("health.lost_since", { time: clock(state.time) }) : t("health.retrying");
    return {
      tone: "bad",
      title: t("health.lost"),
      detail: ui.streamError ? `${detail} ${ui.streamError}` : detail,
    };
  }
  const { health } = state.meta;
  if (!health) return { tone: "idle", title: t("health.connecting"), detail: "" };
  const members = [...state.nodes.values()].filter((node) => !node.removed);
  const problems = members.flatMap((node) => {
    const name = nodeName(state, node.id);
    if (node.state !== "running") return term("node_is", node.state, { name });
    return node.faults.length ? t("health.fault", { name }) : [];
  });
  const reported = health.status === "node_problem" && health.problem;
  if (reported) problems.unshift(printable(reported, 400));
  const detail = problems.join(" ") || t("health.nodes", { n: members.length });
  return { tone: statusTone(health.status), title: healthSentence(state), detail };
}

/**
 * Reports the failing writes of real clients, the producer's results, or the diagnosis of the worst partition.
 * @param {State} state
 * @returns {Headline}
 */
function writesHeadline(state) {
  const { producer, health } = state.meta;
  const [failed] = health?.failed_writes ?? [];
  if (failed) {
    const values = { ...failed, name: partitionName(failed), age: seconds(failed.ms_ago) };
    return { tone: "bad", title: t("writes.fail", failed), detail: t("writes.client", values) };
  }
  const diagnosed = [...shownPartitions(state), ...state.details.keys()];
  const key = producer?.running ? keyOf(producer) : (worstPartition(state, diagnosed) ?? "");
  const partition = state.partitions.get(key);
  const verdict = state.details.get(key)?.verdict;
  if (!partition) return { tone: "idle", title: t("writes.none"), detail: t("writes.no_topic") };
  const target = `${partitionName(partition)} · acks=${producer && keyOf(producer) === key ? producer.acks : "all"}`;
  /** @param {string | null | undefined} cause */
  const because = (cause) => {
    if (!cause || cause === "nothing") return target;
    const holders = partition.status === "waiting" && partition.waiting_for.length > 0;
    const reason = term("cause", cause);
    return `${target} · ${holders ? t("writes.held", { ...partition, cause: reason }) : reason}`;
  };

  const writes = producer?.running ? [...state.writes.values()] : [];
  const last = writes.findLast((write) => write.outcome !== "pending");
  const pending = writes.find((write) => write.outcome === "pending" && write.id > (last?.id ?? -1));
  const waited = state.time - (pending?.sent_at_ms ?? state.time);
  if (last && last.outcome !== "ok") {
    return {
      tone: "bad",
      title:
        last.outcome === "not_sent" || last.outcome === "no_response"
          ? t(`writes.${last.outcome}`)
          : t("writes.fail", { error: last.outcome }),
      detail: because(last.cause),
    };
  }
  if (waited > WAITING_MS)
    return {
      tone: "warn",
      title: t("writes.wait", { time: seconds(waited) }),
      detail: because(verdict?.cause),
    };
  if (last)
    return { tone: "ok", title: t("writes.ok"), detail: `${target} · ${duration(last.took_ms ?? 0)}` };

  if (!verdict) return { tone: "idle", title: t("writes.unknown"), detail: target };
  const tone = verdictTone(verdict);
  return { tone, title: t(PREDICTIONS[tone]), detail: because(verdict.cause) };
}

/**
 * Whether an unclean election has only brought back the last leader, as when it returns after a crash.
 * @param {State} state
 * @param {ClusterEvent} election
 */
function restoresLastLeader(state, election) {
  const key = keyOf({ topic: election.topic, partition: election.partition });
  /** @param {ClusterEvent} it */
  const isItsDeparture = (it) =>
    it.topic === election.topic &&
    it.partition === election.partition &&
    keyEvent(it)?.code === "no_leader" &&
    it.from === election.to &&
    it.leader_epoch === election.leader_epoch - 1;
  return state.partitions.get(key)?.replicas.length === 1 || [...state.events.values()].some(isItsDeparture);
}

/**
 * Reports acknowledged records that are gone: those of the lab's producer, or else any after an unclean election.
 * @param {State} state
 * @returns {Headline | null}
 */
function lossHeadline(state) {
  const { producer } = state.meta;
  if (producer?.lost) {
    const detail = t("loss.offsets", {
      name: partitionName(producer),
      offsets: producer.lost_offsets.slice(0, 10),
    });
    return { tone: "bad", title: t("producer.lost", producer), detail };
  }
  const recent = [...state.events.values()].filter((it) => state.time - it.time_ms < LOSS_MS);
  /** @param {ClusterEvent} it A partition that waits for its data has lost nothing yet. */
  const isWaiting = (it) =>
    state.partitions.get(keyOf({ topic: it.topic, partition: it.partition }))?.status ===
    "awaiting_directory";
  const elections = recent.filter((it) => keyEvent(it)?.code === "unclean" && !isWaiting(it));
  const lossy = elections.findLast((it) => !restoresLastLeader(state, it));
  if (lossy) return { tone: "bad", title: t("loss.possible"), detail: eventTitle(lossy) };
  const last = elections.at(-1);
  return last ? { tone: "warn", title: t("loss.unsynced"), detail: t("loss.unsynced_text", last) } : null;
}

/** @param {State} state */
function showAffected(state) {
  const internal = ui.internal || visiblePartitions(state).every((it) => it.status === "healthy");
  update({ problemsOnly: true, search: "", partitionPage: 0, internal });
  document.getElementById("partitions")?.scrollIntoView({ block: "center" });
  document.getElementById("search")?.focus();
}

/** @param {string} id @param {Headline} content @param {import("../dom.js").Child} [link] */
function headline(id, { tone, title, detail }, link) {
  return h(
    "div.headline",
    { id, class: tone },
    icon(tone),
    h("div", {}, h("strong", {}, title), h("p", {}, detail, " ", link)),
  );
}

/** @param {State} state */
export function healthView(state) {
  const health = outdated() ? null : state.meta.health;
  const loss = health && lossHeadline(state);
  const why = h("a", { href: "#/clients" }, t("writes.why"));
  const affected = health && health.status !== "healthy" && health.count > 0 && health.partitions > 1;
  return h(
    "section.headlines",
    { "aria-label": t("health") },
    headline(
      "health",
      clusterHeadline(state),
      affected && button(t("health.show"), () => showAffected(state), { class: "link" }),
    ),
    health && headline("writes", writesHeadline(state), health.failed_writes?.length ? why : null),
    loss && headline("loss", loss),
  );
}
