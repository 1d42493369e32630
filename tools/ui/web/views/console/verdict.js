// Why a consumer group lags. The list of groups and a group's page both show this verdict.

/** @import { Tone } from "../../describe.js" */
/** @import { Sample } from "./chart.js" */
/** @import { Details } from "./group.js" */
import { partitionName } from "../../describe.js";
import { count, seconds, t, term } from "../../i18n.js";
import { badge, nodeText } from "../widgets.js";

/** @typedef {Pick<Details, "group" | "obstacles" | "history"> & Partial<Details>} Evidence */

/** Consumers commit every five seconds by default, and send heartbeats at least as often. */
const MIN_PERIOD_MS = 7000;
const MAX_PERIOD_MS = 60_000;

/** @param {Sample[]} history Returns the records per second, measured between two commits if there are two. */
function rates(history) {
  const end = history.at(-1)?.time_ms ?? 0;
  const recent = history.filter((it) => end - it.time_ms <= MAX_PERIOD_MS);
  if (!recent.length || end - recent[0].time_ms < MIN_PERIOD_MS) return null;
  const commits = recent.filter((it, index) => index > 0 && it.committed !== recent[index - 1].committed);
  const idle = end - (commits.at(-1) ?? recent[0]).time_ms;
  const samples = commits.length > 1 && idle < MIN_PERIOD_MS ? commits : recent;
  const [first, last] = [samples[0], samples[samples.length - 1]];
  const period = (last.time_ms - first.time_ms) / 1000;
  const consumed = (last.committed - first.committed) / period;
  return { consumed, arriving: Math.max(0, consumed + (last.lag - first.lag) / period), idle };
}

/**
 * @param {Evidence} evidence
 * @returns {{tone: Tone, title: string, text: import("../../dom.js").Child, label?: string}}
 */
export function verdict({ group, diagnosis, obstacles: [obstacle], history, members = [] }) {
  const explained = diagnosis && nodeText(diagnosis.text);
  const lag = { lag: count(group.lag) };
  if (group.state === "Unknown") return { tone: "bad", title: t("why.no_coordinator"), text: explained };
  if (obstacle && (group.members || obstacle.code !== "open_transaction")) {
    const values = { ...obstacle, name: partitionName(obstacle) };
    return {
      tone: "bad",
      label: term("obstacle", obstacle.code),
      title: term("obstacle", obstacle.code),
      text: term("obstacle_text", obstacle.code, values),
    };
  }
  if (!group.members) {
    return {
      tone: group.lag ? "warn" : "idle",
      title: t("why.empty"),
      text: t(group.lag ? "why.empty_text" : "why.empty_done", lag),
    };
  }
  if (group.state !== "Stable") return { tone: "warn", title: t("why.rebalancing"), text: explained };
  const silent = members.find((it) => it.silent_ms > MIN_PERIOD_MS);
  if (silent) {
    const times = { time: seconds(silent.silent_ms), session: seconds(silent.session_timeout_ms) };
    return { tone: "warn", title: t("why.silent"), text: t("why.silent_text", { ...silent, ...times }) };
  }
  if (diagnosis && diagnosis.cause !== "nothing") {
    return {
      tone: "warn",
      title: t(diagnosis.cause === "member_silent" ? "why.silent" : "why.hindered"),
      text: explained,
    };
  }
  if (group.lag === null) return { tone: "idle", title: t("why.no_commit"), text: t("why.no_commit_text") };
  if (!group.lag) return { tone: "ok", title: t("why.caught_up"), text: t("why.caught_up_text") };
  const measured = rates(history);
  if (!measured) return { tone: "info", title: t("why.behind", lag), text: t("why.measuring") };
  const { consumed, arriving, idle } = measured;
  if (idle >= MIN_PERIOD_MS) {
    return {
      tone: "bad",
      label: t("group.stuck"),
      title: t("why.stuck"),
      text: t("why.stuck_text", { ...lag, time: seconds(idle) }),
    };
  }
  const text = t("why.rates", { consumed: count(consumed), arriving: count(arriving) });
  if (consumed < 0.9 * arriving)
    return {
      tone: "warn",
      label: t("group.slow"),
      title: t("why.slow"),
      text: `${text} ${t("why.slow_text")}`,
    };
  if (consumed <= 1.1 * arriving) return { tone: "ok", title: t("why.keeps_pace"), text };
  const time = seconds((1000 * group.lag) / (consumed - arriving));
  return { tone: "info", title: t("why.catching_up", { time }), text };
}

/** @param {Evidence} evidence Kafka's state alone misleads, because a group that is stuck is still Stable. */
export function stateBadge(evidence) {
  const { tone, label } = verdict(evidence);
  return badge(tone, [term("group", evidence.group.state), label].filter(Boolean).join(" · "));
}
