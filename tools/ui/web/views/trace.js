// The steps of one real write, as a waterfall.

/** @import { State, Trace } from "../schema.js" */
import { h } from "../dom.js";
import { duration, printable, t, term } from "../i18n.js";
import { ui, update } from "../store.js";
import { badge, button, nodeText, panel, percent } from "./widgets.js";

const SLOW_MOTION_MS = 5000;
const CAUSES = new Map([
  ["replicated", "fetched_by"],
  ["acknowledged_by", "replicated"],
]);

/**
 * Whether a step is dated before its cause on another node. Such a step is marked, never moved.
 * @param {Trace["steps"]} steps
 * @param {Trace["steps"][number]} step
 */
function precedesCause(steps, step) {
  const cause = steps.find((it) => it.step === CAUSES.get(step.step) && it.follower === step.follower);
  return cause !== undefined && cause.after_us > step.after_us;
}

/** @param {State} state */
export function traceView(state) {
  const trace = ui.heldTrace ?? state.meta.trace;
  if (!trace?.steps.length) return null;
  const held = ui.heldTrace !== null;
  const total = Math.max(1, trace.steps.at(-1)?.after_us ?? 0);
  const rows = trace.steps.map((step, index) => {
    const from = (trace.steps[index - 1]?.after_us ?? 0) / total;
    const to = step.after_us / total;
    const style = {
      left: percent(from),
      width: percent(to - from),
      animationDelay: `${from * SLOW_MOTION_MS}ms`,
      animationDuration: `${(to - from) * SLOW_MOTION_MS}ms`,
    };
    const label =
      step.step === "decided"
        ? nodeText(step.text)
        : step.error && step.step === "answered"
          ? printable(step.error)
          : term("step", step.step, step);
    return h(
      "li",
      {
        class: step.error ? "bad" : step.step === "committed" ? "ok" : "info",
        title: printable(`${step.node}: ${step.text}`),
      },
      h("p", {}, label, precedesCause(trace.steps, step) && badge("warn", t("trace.clocks"))),
      h("span.span", {}, h("span", { style })),
      h("span.muted", {}, duration(step.after_us / 1000)),
    );
  });
  const toggle = button(t("trace.slow"), () => update({ heldTrace: held ? null : trace }), {
    "aria-pressed": held,
  });
  return panel(
    "trace",
    t("trace", trace),
    toggle,
    h("ol.trace", { class: held && "slow-motion" }, rows),
    !trace.complete && h("p.footnote", {}, nodeText(trace.end.join(" "))),
    held &&
      h("p.footnote", {}, t("trace.held", { real: duration(total / 1000), shown: duration(SLOW_MOTION_MS) })),
  );
}
