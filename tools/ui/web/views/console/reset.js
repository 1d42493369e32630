// The form that resets a group's offsets. It commits exactly the offsets that its preview showed.

/** @import { Values } from "./form.js" */
/** @import { Group } from "./groups.js" */
import { change } from "../../api.js";
import { h } from "../../dom.js";
import { count, t, term } from "../../i18n.js";
import { update } from "../../store.js";
import { scrollable, table } from "../widgets.js";
import { input, openForm, optionalNumber, row, select } from "./form.js";
import { notice } from "./parts.js";

/** @typedef {{partition: number, from: number | null, to: number}} Move */

const TARGETS = ["earliest", "latest", "time_ms", "offset", "shift"];
const MAX_ROWS = 200;

/** @param {Values} values */
function target({ to, number, time }) {
  if (to === "time_ms") return { time_ms: new Date(time).getTime() };
  return to === "offset" || to === "shift" ? { [to]: Number(number) } : to;
}

/** @param {Move[]} moves */
function previewView(moves) {
  const steps = moves.map(({ from, to }) => to - (from ?? to));
  const sum = (/** @type {number} */ sign) =>
    count(steps.reduce((all, it) => all + Math.max(0, sign * it), 0));
  const rows = moves.slice(0, MAX_ROWS).map(({ partition, from, to }, index) => {
    const step = from === null ? "–" : `${steps[index] > 0 ? "+" : ""}${count(steps[index])}`;
    return [partition, count(from), h("b", {}, count(to)), step];
  });
  return h(
    "div.stack",
    { id: "preview" },
    notice("info", t("reset.summary", { again: sum(-1), skipped: sum(1), n: moves.length })),
    scrollable(t("reset.preview"), table(["partition", "committed", "new_offset", "change"], rows)),
  );
}

/** @param {Group} group */
export function resetOffsets(group) {
  const path = `group/offsets?${new URLSearchParams({ name: group.group })}`;
  /** @type {{input: string, moves: Move[]} | null} */
  let preview = null;
  /** @param {Values} values A preview counts only until the input changes. */
  const previewed = (values) => (preview?.input === JSON.stringify(values) ? preview.moves : null);
  const topicField = () =>
    group.topics.length
      ? select(
          t("field.topic"),
          "topic",
          group.topics.map((it) => [it, it]),
        )
      : input(t("field.topic"), "topic", { required: true });
  openForm({
    title: t("reset.title", group),
    values: { topic: group.topics[0] ?? "", to: "earliest" },
    fields(values) {
      const [moves, { to }] = [previewed(values), values];
      return [
        group.members > 0 && notice("warn", t("reset.active", group)),
        row(
          topicField(),
          input(t("column.partition"), "partition", { type: "number", min: 0, placeholder: t("all") }),
        ),
        row(
          select(
            t("reset.to"),
            "to",
            TARGETS.map((it) => [it, term("target", it)]),
          ),
          to === "time_ms" &&
            input(t("column.time"), "time", { type: "datetime-local", step: 1, required: true }),
          (to === "offset" || to === "shift") &&
            input(term("target", to), "number", { type: "number", required: true }),
        ),
        moves && previewView(moves),
      ];
    },
    action: (values) =>
      previewed(values)
        ? { label: t("reset.apply", values), destructive: true }
        : { label: t("reset.preview") },
    async submit(values) {
      const [moves, { topic }, entered] = [previewed(values), values, JSON.stringify(values)];
      if (moves)
        return change("POST", path, { apply: { topic, offsets: moves.map((it) => [it.partition, it.to]) } });
      const partition = optionalNumber(values.partition);
      const plan = await change("POST", path, { preview: { topic, partition, to: target(values) } });
      preview = plan && { input: entered, moves: plan.rows };
      return update();
    },
  });
}
