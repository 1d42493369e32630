// How to reach the cluster: its bootstrap addresses, and the form that asks for the key.

/** @import { State } from "../schema.js" */
import { h } from "../dom.js";
import { printable, t } from "../i18n.js";
import { saveKey } from "../settings.js";
import { ui, update } from "../store.js";
import { connect } from "../stream.js";
import { copyButton, icon, withCode } from "./widgets.js";

/** @param {State} state */
export function bootstrapView(state) {
  const { bootstrap, secure } = state.meta.cluster ?? {};
  if (!bootstrap?.length) return null;
  const listeners = bootstrap.map(([name, servers]) =>
    h(
      "span.listener",
      {},
      bootstrap.length > 1 && h("span.muted", {}, printable(name)),
      h("code", {}, printable(servers, 800)),
      copyButton(servers),
    ),
  );
  return h(
    "div.bootstrap",
    { id: "bootstrap" },
    h("span.muted", {}, t("bootstrap")),
    listeners,
    secure && h("span.badge.info", {}, icon("lock"), t("secured")),
  );
}

/** @param {"secured" | "records"} reason */
export function keyForm(reason) {
  /** @param {SubmitEvent & {currentTarget: HTMLFormElement}} event */
  const onsubmit = (event) => {
    event.preventDefault();
    update({ key: saveKey(String(new FormData(event.currentTarget).get("key"))) });
    connect();
  };
  return h(
    "form.panel.key-form",
    { id: reason === "secured" ? "health" : "key", onsubmit },
    icon("lock"),
    h("h2", {}, t(`access.${reason}`)),
    h("p.muted", {}, withCode(t("access.hint"))),
    h(
      "div.spread",
      {},
      h("input", {
        name: "key",
        type: "password",
        required: true,
        autocomplete: "off",
        "aria-label": t("access.key"),
        placeholder: t("access.key"),
      }),
      h("button.primary", {}, t("access.open")),
    ),
    ui.key && h("p.toned.bad", { role: "alert" }, t("access.rejected")),
  );
}
