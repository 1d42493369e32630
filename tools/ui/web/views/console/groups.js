// The list of consumer groups.

/** @import { Finding } from "./findings.js" */
/** @import { List } from "./parts.js" */
import { load } from "../../api.js";
import { h } from "../../dom.js";
import { count, lagCount, t, term } from "../../i18n.js";
import { query, route } from "../../route.js";
import { badge, empty, table } from "../widgets.js";
import { sparkline } from "./chart.js";
import { bodyOf, summaryOf } from "./findings.js";
import {
  figures,
  groupLink,
  listPager,
  listSearch,
  notice,
  pageTitle,
  someLinks,
  sortable,
  topicLink,
  whenLoaded,
  wide,
} from "./parts.js";

/**
 * @typedef {{group: string, state: string, members: number, lag: number | null, partial: boolean,
 *   uncommitted: {partitions: number, records: number}, topics: string[]}} Group
 * @typedef {Group & {trend: number[], problem: Finding | null}} Row
 * @typedef {{groups: number, members: number, lag: number, partial: boolean}} Totals
 * @typedef {List<Row> & {totals: Totals, checked: boolean, shared_problem: Finding | null}} Groups
 */

/**
 * Kafka's state alone misleads, because a group that is stuck is still Stable.
 * @param {Group} group
 * @param {Finding | null} problem
 * @param {boolean} clean Whether all was checked, and no problem found.
 */
export function stateBadge({ state, partial }, problem, clean) {
  if (problem) return badge("bad", `${term("group", state)} · ${summaryOf(problem)}`);
  return badge(clean && state === "Stable" && !partial ? "ok" : "idle", term("group", state));
}

/** @param {Group} group Says what its lag leaves out. */
export const uncommittedNote = ({ uncommitted: { partitions, records } }) =>
  partitions > 0 &&
  h("p.small.muted", {}, t("group.uncommitted", { partitions, n: records, records: count(records) }));

/** @param {Groups} list Says why no group is green. */
function listNotice({ checked, shared_problem: problem }) {
  if (problem) return notice("warn", h("b", {}, summaryOf(problem)), " ", bodyOf(problem, "seen"));
  return !checked && notice("idle", t("groups.not_checked"));
}

/** @param {string | null} topic Lists only the groups that read it. */
export function groupList(topic) {
  const { search, sort = "-lag", page } = route().params;
  /** @param {Groups} list */
  const view = (list) => {
    const rows = list.rows.map((it) => [
      groupLink(it.group),
      stateBadge(it, it.problem, list.checked && !list.shared_problem),
      [h("b", {}, lagCount(it)), uncommittedNote(it)],
      sparkline(it.trend),
      count(it.members),
      someLinks(it.topics, topicLink),
    ]);
    const by = (/** @type {string} */ column, key = column) => sortable(column, key, "-lag");
    const columns = [by("group", "name"), "status", by("lag"), "trend", by("members"), "topics"];
    const { groups, members } = list.totals;
    return [
      !topic &&
        figures([
          ["groups", count(groups)],
          ["members", count(members)],
          ["total_lag", lagCount(list.totals)],
        ]),
      !topic && groups > 0 && listNotice(list),
      h(
        "section.panel",
        { id: "group-list", "aria-label": t("groups") },
        h("div.panel-head", {}, listSearch(t("groups.search"))),
        rows.length ? wide(t("groups"), table(columns, rows)) : empty(t(groups ? "no_match" : "groups.none")),
        listPager(list),
      ),
    ];
  };
  return whenLoaded(load(`groups${query({ topic })}`, query({ search, sort, page })), view);
}

export const groupsPage = () => [pageTitle("groups", null), groupList(null)];
