// Consumer group lag.

/** @import { State } from "../schema.js" */
import { partitionName } from "../describe.js";
import { h } from "../dom.js";
import { count, lagCount, printable, t, term } from "../i18n.js";
import { href } from "../route.js";
import { empty, meter, panel, scrollable, table } from "./widgets.js";

const MAX_GROUPS = 10;
const MAX_GROUP_PARTITIONS = 20;
/** The least lag that fills a bar. */
const FULL_BAR = 1000;

/** @param {State} state */
export function groupsView(state) {
  /** @type {(a: {lag?: number | null}, b: {lag?: number | null}) => number} */
  const byLag = (a, b) => (b.lag ?? 0) - (a.lag ?? 0);
  const groups = [...state.groups.values()].sort(byLag).slice(0, MAX_GROUPS);
  const most = Math.max(FULL_BAR, groups[0]?.lag ?? 0);
  const rows = groups
    .sort((a, b) => (a.group < b.group ? -1 : 1))
    .map((group) => {
      const lines = group.partitions
        .toSorted(byLag)
        .slice(0, MAX_GROUP_PARTITIONS)
        .map((it) => h("p.small.muted", {}, t("groups.partition", { ...it, name: partitionName(it) })));
      return [
        h(
          "details",
          { key: group.group },
          h("summary", {}, h("bdi", {}, printable(group.group))),
          lines,
          h("a.small", { href: href(["groups", group.group]) }, t("groups.open")),
        ),
        term("group", group.state),
        count(group.members),
        [h("b", {}, lagCount(group)), meter((group.lag ?? 0) / most, "warn")],
      ];
    });
  const columns = ["group", "status", "members", "lag"];
  return panel(
    "groups",
    t("groups"),
    state.groups.size > 0 &&
      h(
        "a.small",
        { href: "#/groups" },
        t(state.groups.size > MAX_GROUPS ? "groups.most_lag" : "groups.all"),
      ),
    rows.length ? scrollable(t("groups"), table(columns, rows)) : empty(t("groups.none")),
  );
}
