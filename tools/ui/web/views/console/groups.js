// The list of consumer groups.

/** @import { Details } from "./group.js" */
/** @import { List } from "./parts.js" */
import { load } from "../../api.js";
import { h } from "../../dom.js";
import { count, t } from "../../i18n.js";
import { query, route } from "../../route.js";
import { empty, table } from "../widgets.js";
import { sparkline } from "./chart.js";
import {
  figures,
  groupLink,
  listPager,
  listSearch,
  pageTitle,
  someLinks,
  sortable,
  topicLink,
  whenLoaded,
  wide,
} from "./parts.js";
import { stateBadge } from "./verdict.js";

/** @typedef {{group: string, state: string, members: number, lag: number | null, partial: boolean, topics: string[]}} Group */
/** @typedef {Group & Pick<Details, "obstacles" | "history"> & {trend: number[]}} Row */

/** @param {string | null} topic Lists only the groups that read it. */
export function groupList(topic) {
  const { search, sort = "-lag", page } = route().params;
  /** @param {List<Row> & {totals: Record<string, number>}} list */
  const view = (list) => {
    const rows = list.rows.map((it) => [
      groupLink(it.group),
      stateBadge({ group: it, obstacles: it.obstacles, history: it.history }),
      h("b", {}, it.partial && it.lag !== null && "≥ ", count(it.lag)),
      sparkline(it.trend),
      count(it.members),
      someLinks(it.topics, topicLink),
    ]);
    const by = (/** @type {string} */ column, key = column) => sortable(column, key, "-lag");
    const columns = [by("group", "name"), "status", by("lag"), "trend", by("members"), "topics"];
    const { groups, members, lag } = list.totals;
    return [
      !topic &&
        figures([
          ["groups", count(groups)],
          ["members", count(members)],
          ["total_lag", count(lag)],
        ]),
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
