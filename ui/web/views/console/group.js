// One consumer group: why it lags, its members, its partitions and its rebalances.

/** @import { Tone } from "../../describe.js" */
/** @import { Sample } from "./chart.js" */
/** @import { Group } from "./groups.js" */
/** @import { List } from "./parts.js" */
import { load } from "../../api.js";
import { partitionName } from "../../describe.js";
import { h } from "../../dom.js";
import { clock, count, duration, printable, seconds, t, term } from "../../i18n.js";
import { href, query, route } from "../../route.js";
import { badge, empty, icon, labButton, nodeText, panel, scrollable, table } from "../widgets.js";
import { lagChart } from "./chart.js";
import { stateBadge } from "./groups.js";
import { figures, listPager, name, pageTitle, sortable, whenLoaded, wide } from "./parts.js";
import { resetOffsets } from "./reset.js";

/**
 * @typedef {{member_id: string, client_id: string, client_host: string, instance_id: string | null,
 *   silent_ms: number, session_timeout_ms: number, partitions: number, lag: number}} Member
 * @typedef {{at: number, epoch: number, cause: string, member_id: string | null, client_reason: string | null,
 *   took_ms: number | null}} Rebalance
 * @typedef {{topic: string, partition: number, committed: number | null, high_watermark: number | null,
 *   lag: number | null, member: string | null, obstacle: string | null}} Assignment
 * @typedef {object} Details
 * @property {Group} group
 * @property {number} unknown_lags The partitions without a commit or a leader.
 * @property {number} coordinator
 * @property {string | null} protocol
 * @property {string | null} assignor
 * @property {Member[]} members
 * @property {Rebalance[]} rebalances
 * @property {{cause: string, text: string} | null} diagnosis
 * @property {{code: string, count: number, topic: string, partition: number}[]} obstacles
 * @property {Sample[]} history
 * @property {List<Assignment>} partitions
 */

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

/** @param {Details} details @returns {{tone: Tone, title: string, text: import("../../dom.js").Child}} */
function verdict({ group, diagnosis, obstacles: [obstacle], history, members }) {
  const explained = diagnosis && nodeText(diagnosis.text);
  const lag = { lag: count(group.lag) };
  if (group.state === "Unknown") return { tone: "bad", title: t("why.no_coordinator"), text: explained };
  if (obstacle && (group.members || obstacle.code !== "open_transaction")) {
    const values = { ...obstacle, name: partitionName(obstacle) };
    return {
      tone: "bad",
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
    return { tone: "bad", title: t("why.stuck"), text: t("why.stuck_text", { ...lag, time: seconds(idle) }) };
  }
  const text = t("why.rates", { consumed: count(consumed), arriving: count(arriving) });
  if (consumed < 0.9 * arriving)
    return { tone: "warn", title: t("why.slow"), text: `${text} ${t("why.slow_text")}` };
  if (consumed <= 1.1 * arriving) return { tone: "ok", title: t("why.keeps_pace"), text };
  const time = seconds((1000 * group.lag) / (consumed - arriving));
  return { tone: "info", title: t("why.catching_up", { time }), text };
}

/** @param {Details} details */
function membersPanel({ members, group }) {
  const rows = members.map((it) => [
    [
      h("a", { href: href(["clients"], { search: it.client_id }) }, name(it.client_id)),
      h("p.small.muted", {}, name(it.instance_id ?? it.member_id)),
    ],
    printable(it.client_host.replace(/^\//, "")),
    count(it.partitions),
    count(it.lag),
    h(
      "span",
      { class: it.silent_ms > it.session_timeout_ms / 2 && "toned bad" },
      t("ago", { age: seconds(it.silent_ms) }),
    ),
  ]);
  const omitted =
    rows.length > 0 && group.members > rows.length && t("top", { limit: rows.length, total: group.members });
  const content = scrollable(
    t("column.members"),
    table(["client", "host", "partitions", "lag", "heartbeat"], rows),
  );
  const none = t(group.state === "Unknown" ? "why.no_coordinator" : "group.no_members");
  return panel(
    "members",
    t("column.members"),
    h("span.small.muted", {}, omitted),
    rows.length ? content : empty(none),
  );
}

/** @param {Details} details */
function partitionsPanel({ partitions, members }) {
  const clients = new Map(members.map((it) => [it.member_id, it.client_id]));
  const rows = partitions.rows.map((it) => {
    const next = href(["topics", it.topic, "records"], {
      from: "offset",
      partition: it.partition,
      offset: it.committed,
    });
    return [
      h("a", { href: next, title: t("group.next_record") }, partitionName(it)),
      [h("b", {}, count(it.lag)), " ", it.obstacle && badge("bad", term("obstacle", it.obstacle))],
      count(it.committed),
      count(it.high_watermark),
      it.member === null
        ? "–"
        : h(
            "span",
            { title: printable(it.member) },
            name(clients.get(it.member) ?? it.member),
            h("span.muted", {}, ` …${printable(it.member.slice(-6))}`),
          ),
    ];
  });
  const columns = [
    sortable("partition", "name", "-lag"),
    sortable("lag", "lag", "-lag"),
    "committed",
    "high_watermark",
    "member",
  ];
  const content = rows.length
    ? wide(t("group.assignments"), table(columns, rows))
    : empty(t("why.no_commit"));
  return panel("assignments", t("group.assignments"), null, content, listPager(partitions));
}

/** @param {Details} details */
function rebalancesPanel({ rebalances }) {
  const rows = rebalances
    .toReversed()
    .map((it) => [
      [
        term("rebalance", it.cause),
        it.member_id && h("p.small.muted", {}, name(it.member_id)),
        it.client_reason && h("p.small.muted", {}, "“", nodeText(it.client_reason), "”"),
      ],
      h("time", {}, clock(it.at)),
      it.took_ms === null ? badge("warn", t("scenario.running")) : duration(it.took_ms),
    ]);
  const content = scrollable(t("group.rebalances"), table(["cause", "time", "duration"], rows));
  return panel(
    "rebalances",
    t("group.rebalances"),
    null,
    rows.length ? content : empty(t("group.no_rebalances")),
  );
}

/** @param {Details} details */
function detailsView(details) {
  const { group, protocol, assignor } = details;
  const { tone, title, text } = verdict(details);
  return [
    h(
      "div.headline",
      { id: "why", class: tone },
      icon(tone),
      h("div", {}, h("strong", {}, title), h("p", {}, text)),
    ),
    figures([
      ["status", stateBadge(group.state)],
      ["total_lag", `${details.unknown_lags && group.lag !== null ? "≥ " : ""}${count(group.lag)}`],
      ["members", count(group.members)],
      ["protocol", [protocol, assignor && printable(assignor, 40)].filter(Boolean).join(" · ") || "–"],
      ["coordinator", t("node.broker", { id: details.coordinator })],
    ]),
    h(
      "div.pair",
      {},
      panel("lag", t("group.lag_chart"), null, lagChart(details.history)),
      rebalancesPanel(details),
    ),
    membersPanel(details),
    partitionsPanel(details),
  ];
}

/** @param {string} id */
export function groupPage(id) {
  const { sort = "-lag", page } = route().params;
  const loaded = load(`group?${new URLSearchParams({ name: id })}`, query({ sort, page }));
  /** @type {Group | undefined} */
  const group = loaded.data?.group;
  const reset = group && labButton([icon("rewind"), t("reset.open")], () => resetOffsets(group));
  return [pageTitle("groups", id, reset), whenLoaded(loaded, detailsView)];
}
