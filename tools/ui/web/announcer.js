// Reports changes of health, leaders, ISRs and lost records to screen readers.

import { eventTitle, healthSentence, keyEvent } from "./describe.js";
import { byId } from "./dom.js";
import { t } from "./i18n.js";
import { outdated, ui } from "./store.js";

const INTERVAL_MS = 2000;
const MAX_EVENTS = 3;

export function startAnnouncer() {
  let before = ui.live.latest;
  let lastHealth = "";
  setInterval(() => {
    const state = ui.live.latest;
    const health = outdated() ? t("health.lost") : healthSentence(state);
    const lost = state.meta.producer?.lost ?? 0;
    const events = [...state.events].filter(
      ([id, event]) => before.time && !before.events.has(id) && keyEvent(event),
    );
    const messages = events.slice(-MAX_EVENTS).map(([, event]) => eventTitle(event));
    if (health !== lastHealth) messages.unshift(health);
    if (lost > (before.meta.producer?.lost ?? 0)) messages.unshift(t("producer.lost", { lost }));
    if (messages.length && ui.cursor === null) byId("announcer").textContent = messages.join(". ");
    before = state;
    lastHealth = health;
  }, INTERVAL_MS);
}
