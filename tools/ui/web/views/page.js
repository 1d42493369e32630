// The page layout and the top bar.

/** @import { State } from "../schema.js" */
import { h } from "../dom.js";
import { clock, language, seconds, t, term } from "../i18n.js";
import { runAction, startScenario } from "../lab.js";
import { goLive } from "../playback.js";
import { GAP_MS } from "../recording.js";
import { route } from "../route.js";
import { settings } from "../settings.js";
import { editLock, hasLiveView, labLock, outdated, prefer, ui, update } from "../store.js";
import { bootstrapView, keyForm } from "./access.js";
import { clientsPage } from "./console/clients.js";
import { groupPage } from "./console/group.js";
import { groupsPage } from "./console/groups.js";
import { topicPage } from "./console/topic.js";
import { topicsPage } from "./console/topics.js";
import { eventsView } from "./events.js";
import { fetchersView } from "./fetchers.js";
import { groupsView } from "./group_lag.js";
import { healthView } from "./health.js";
import { nodesView } from "./nodes.js";
import { mapView, partitionsView } from "./partitions.js";
import { predictionsView } from "./predictions.js";
import { producerView } from "./producer.js";
import { replicasView } from "./replicas.js";
import { requestsView } from "./requests.js";
import { scenarioView, welcomeView } from "./scenarios.js";
import { timelineView } from "./timeline.js";
import { traceView } from "./trace.js";
import { button, empty, errorView, icon, iconButton, labButton, withCode } from "./widgets.js";

function labTools() {
  /** @param {string} error @param {string} scenario */
  const reproduce = (error, scenario) =>
    labButton(error, () => startScenario(scenario), {
      class: "mono",
      "aria-label": `${t("reproduce")} ${error}`,
    });
  return h(
    "div.lab-tools",
    {},
    h("span.muted", {}, t("reproduce")),
    reproduce("NOT_ENOUGH_REPLICAS", "not-enough-replicas"),
    reproduce("REQUEST_TIMED_OUT", "request-timed-out"),
    button([icon("list"), t("scenarios")], () => update({ dialog: "scenarios" })),
    labButton([icon("heal"), t("action.heal_all")], () => runAction({ action: "heal" })),
  );
}

function preferences() {
  const other = language() === "en" ? "zh" : "en";
  const dark = settings.theme === "dark";
  const projector = settings.display === "projector";
  return h(
    "div.preferences",
    {},
    button({ en: "English", zh: "中文" }[other], () => prefer("language", other), {
      class: "quiet",
      lang: other,
    }),
    iconButton("moon", t("dark"), () => prefer("theme", dark ? "light" : "dark"), { "aria-pressed": dark }),
    iconButton("screen", t("projector"), () => prefer("display", projector ? "normal" : "projector"), {
      "aria-pressed": projector,
      id: "projector",
    }),
    iconButton("help", t("help"), () => update({ dialog: "help" })),
  );
}

function navigation() {
  const links = ["", "topics", "groups", "clients"].map((page) =>
    h(
      "a",
      { href: `#/${page}`, "aria-current": route().page === page && "page" },
      term("page", page || "replication"),
    ),
  );
  return h("nav.tabs", { "aria-label": t("pages") }, links);
}

/** @param {State} state */
function topBar(state) {
  const mode = ui.cursor === null ? ui.connection : "replay";
  const tone = { live: "ok", connecting: "idle", lost: "bad", replay: "info" }[mode];
  return h(
    "header",
    {},
    h("h1", {}, h("img", { src: "icon.svg", alt: "" }), "minikafka"),
    navigation(),
    h("span.badge", { id: "connection", class: tone }, h("span.dot"), term("connection", mode)),
    h(
      "span.print-only",
      {},
      t("printed", { id: state.meta.cluster?.id, time: new Date(state.time).toISOString() }),
    ),
    !route().page && !ui.needsKey && labTools(),
    preferences(),
  );
}

/** @param {State} state */
function notice(state) {
  if (ui.cursor !== null) {
    const values = { time: clock(state.time), age: seconds(ui.live.end - state.time), name: ui.file?.name };
    const gap = ui.cursor - state.time > GAP_MS && t("past.gap", { time: clock(ui.cursor) });
    const text = h("p", {}, gap, " ", t(ui.file ? "past.file" : "past.live", values));
    return h(
      "div.notice.info",
      { id: "past" },
      icon("info"),
      text,
      hasLiveView() && button(t("past.leave"), goLive),
    );
  }
  const lock = route().page ? editLock() : labLock();
  return (
    lock &&
    lock !== "offline" &&
    h("div.notice.idle", { id: "locked" }, h("p", {}, withCode(term("lock", lock))))
  );
}

/** While one of these scenarios runs, the fetcher threads stand beside the logs. */
const FETCHER_SCENARIOS = ["fetcher-threads", "long-link"];

/** @param {State} state */
function dashboard(state) {
  const fetchers = fetchersView(state);
  const logs = h("div.stack", { id: "logs" }, replicasView(state), mapView(state));
  const { scenario } = state.meta;
  const isAboutFetchers = scenario?.status === "running" && FETCHER_SCENARIOS.includes(scenario.name);
  return h(
    "div.dashboard",
    { class: outdated() && "outdated" },
    h(
      "div.column",
      {},
      nodesView(state),
      isAboutFetchers ? h("div.pair", { id: "logs-and-fetchers" }, logs, fetchers) : logs,
      producerView(state),
      state.groups.size > 0 && groupsView(state),
      partitionsView(state),
      !isAboutFetchers && h("div.pair", {}, fetchers, !state.groups.size && groupsView(state)),
    ),
    h(
      "div.column",
      {},
      welcomeView(state),
      scenarioView(state),
      predictionsView(state),
      requestsView(state),
      eventsView(state),
      traceView(state),
    ),
  );
}

function consolePage() {
  const { page, name } = route();
  if (page === "topics") return name ? topicPage(name) : topicsPage();
  if (page === "groups") return name === undefined ? groupsPage() : groupPage(name);
  return page === "clients" ? clientsPage() : empty(t("page.unknown"));
}

/** @param {State} state */
function content(state) {
  if (ui.needsKey && ui.cursor === null) return [keyForm("secured")];
  if (route().page) return [h("div.console", { key: route().path }, consolePage()), notice(state)];
  return [notice(state), bootstrapView(state), healthView(state), state.meta.cluster && dashboard(state)];
}

/** @param {State} state */
export function pageView(state) {
  return h(
    "div.page",
    { class: ui.busy && "busy" },
    topBar(state),
    h("main", { key: route().page }, content(state), !ui.dialog && errorView()),
    !route().page && timelineView(state),
  );
}
