// The events of all nodes, newest first.

/** @import { ClusterEvent, State } from "../schema.js" */
import { eventReason, eventTitle, keyEvent, newestEvents, nodeName } from "../describe.js";
import { h } from "../dom.js";
import { clock, printable, t } from "../i18n.js";
import { ui, update } from "../store.js";
import { checkbox, empty, nodeText, panel, scrollable } from "./widgets.js";

const MAX_KEY_EVENTS = 50;

/** @param {State} state @param {ClusterEvent} event */
function eventRow(state, event) {
  const key = keyEvent(event);
  const detail = ui.allEvents
    ? [nodeName(state, event.node), " · ", nodeText(event.text)]
    : eventReason(event);
  return h(
    "li",
    { title: printable(event.text, 800) },
    h("span.marker", { class: key?.tone ?? "idle", "aria-hidden": true }, key?.letter ?? "·"),
    h("div", {}, h("p", {}, eventTitle(event)), h("p.small.muted", {}, detail)),
    h("time.small.muted", {}, clock(event.time_ms)),
  );
}

/** @param {State} state */
export function eventsView(state) {
  const all = newestEvents(state);
  const rows = (ui.allEvents ? all : all.filter(keyEvent).slice(0, MAX_KEY_EVENTS)).map((event) =>
    eventRow(state, event),
  );
  const toggle = checkbox(t("events.all"), ui.allEvents, (allEvents) => update({ allEvents }));
  return panel(
    "events",
    t("events"),
    toggle,
    rows.length ? scrollable(t("events"), h("ol.events", {}, rows)) : empty(t("events.none")),
  );
}
