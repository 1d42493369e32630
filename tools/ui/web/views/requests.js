// The requests of an application and the steps of `minikafka check`, newest first.

/** @import { ClientRequest, State } from "../schema.js" */
import { requestTitle, requestTone } from "../describe.js";
import { h } from "../dom.js";
import { clock, printable, t } from "../i18n.js";
import { panel, scrollable } from "./widgets.js";

const MAX_ROWS = 60;

/** @param {ClientRequest} request */
function requestRow(request) {
  const { api, fault, error, client_id: client, broker, text } = request;
  const letter = fault || error ? "!" : "·";
  return h(
    "li",
    {},
    h("span.marker", { class: requestTone(request), "aria-hidden": true }, api ? letter : "A"),
    h(
      "div",
      {},
      h("p", {}, requestTitle(request)),
      api && h("p.small.muted", {}, t("requests.route", { client, broker }), " · ", printable(text)),
    ),
    h("time.small.muted", {}, clock(request.time_ms)),
  );
}

/** @param {State} state */
export function requestsView(state) {
  if (!state.requests.size) return null;
  const newest = [...state.requests.values()].reverse().sort((a, b) => b.time_ms - a.time_ms);
  const rows = newest.slice(0, MAX_ROWS).map(requestRow);
  return panel("requests", t("requests"), null, scrollable(t("requests"), h("ol.events", {}, rows)));
}
