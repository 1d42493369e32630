// Draws replica logs on a shared offset axis. Horizontal positions are percentages, so text never stretches.

/** @import { Replica } from "../schema.js" */
import { h } from "../dom.js";
import { count, t } from "../i18n.js";
import { percent } from "./widgets.js";

/**
 * @typedef {{first: number, step: number, cells: number}} Axis `step` is the number of offsets in a cell.
 * @typedef {{from: number, to: number}} Truncation
 */

const EPOCH_COLOURS = 6;

/**
 * Chooses the finest step of 1, 2, 5, 10 ... at which all offsets fit, with a margin on both sides.
 * @param {number[]} offsets
 * @param {number} cells
 * @returns {Axis}
 */
export function fitAxis(offsets, cells) {
  const last = Math.max(0, ...offsets);
  const needed = Math.max(1, (last - Math.min(last, ...offsets)) / (cells - 4));
  const power = 10 ** Math.floor(Math.log10(needed));
  const step = power * ([1, 2, 5].find((factor) => factor * power >= needed) ?? 10);
  return { first: Math.max(0, Math.ceil(last / step) + 1 - cells) * step, step, cells };
}

/** @param {Axis} axis @param {number} offset */
const position = (axis, offset) => (offset - axis.first) / (axis.step * axis.cells);

/** @param {Axis} axis */
const cellStarts = (axis) => Array.from({ length: axis.cells }, (_, index) => axis.first + index * axis.step);

/** @param {string} kind @param {Axis} axis @param {number} offset @param {string} y1 @param {string} y2 */
function vertical(kind, axis, offset, y1, y2) {
  const x = percent(position(axis, offset));
  return h("line", { class: kind, x1: x, x2: x, y1, y2 });
}

/** @param {Axis} axis @param {number} from @param {number} to @param {number} gap In cells. */
function box(axis, from, to, gap = 0.08) {
  const left = Math.max(0, position(axis, from));
  const width = position(axis, to) - left;
  const inset = Math.min(gap / axis.cells, width / 4);
  return { x: percent(left + inset), width: percent(width - 2 * inset), y: "24%", height: "52%", rx: 3 };
}

/**
 * Returns the log's cells. A cell is split where an epoch or the high watermark falls inside it.
 * @param {Axis} axis
 * @param {Replica} replica
 * @param {number} committed
 */
function recordCells(axis, replica, committed) {
  const epochs = replica.epochs ?? [];
  const start = Math.max(axis.first, replica.log_start ?? 0);
  const end = replica.log_end ?? 0;
  const edges = [...new Set([start, end, committed, ...cellStarts(axis), ...epochs.map(([, at]) => at)])]
    .filter((offset) => offset >= start && offset <= end)
    .sort((a, b) => a - b);
  return edges.slice(1).map((to, index) => {
    const from = edges[index];
    const epoch = epochs.findLast(([, at]) => at <= from)?.[0];
    const colour = epoch === undefined ? "" : `epoch-${epoch % EPOCH_COLOURS}`;
    return h(
      "g.cell",
      { class: from < committed ? colour : `${colour} uncommitted` },
      h("title", {}, t("log.cell", { offsets: to - from > 1 ? `${from}–${to - 1}` : from, epoch })),
      h("rect", box(axis, from, to)),
      to - from > axis.step / 2 &&
        h("text", { x: percent(position(axis, (from + to) / 2)), y: "50%" }, epoch),
    );
  });
}

/** @param {Axis} axis @param {Truncation} tail */
function struckTail(axis, { from, to }) {
  const [x1, x2] = [to, from].map((offset) => percent(position(axis, offset)));
  return h(
    "g.truncated",
    {},
    h("rect", { ...box(axis, to, from), y: "3%", height: "16%", rx: 2 }),
    h("line", { x1, x2, y1: "11%", y2: "11%" }),
  );
}

/**
 * @param {Axis} axis
 * @param {Replica} replica
 * @param {{watermark?: number | null, committed: number, behind: number, truncation?: Truncation,
 *   stable?: number | null}} marks
 */
export function logView(axis, replica, { watermark, committed, behind, truncation, stable }) {
  const { log_end: end, leader_sees: seen } = replica;
  const epochs = (replica.epochs ?? []).slice(-6).map(([epoch, offset]) => t("log.epoch", { epoch, offset }));
  return h(
    "svg.log",
    { role: "img", "aria-label": t("log.summary", { ...replica, epochs }) },
    h("rect.track", box(axis, axis.first, axis.first + axis.cells * axis.step, 0)),
    end != null && behind > 0 && h("rect.missing", box(axis, end, end + behind)),
    h("g", {}, recordCells(axis, replica, committed)),
    stable != null &&
      stable < committed &&
      h("rect.unstable", { ...box(axis, stable, committed), y: "83%", height: "9%", rx: 2 }),
    truncation && struckTail(axis, truncation),
    watermark != null && vertical("watermark", axis, watermark, "0", "100%"),
    end != null && vertical("log-end", axis, end, "20%", "80%"),
    seen != null &&
      seen >= axis.first &&
      replica.role !== "leader" &&
      h("circle.seen", { cx: percent(position(axis, seen)), cy: "88%", r: 3.5 }),
  );
}

/** @param {Axis} axis @param {number | null | undefined} watermark */
export function axisView(axis, watermark) {
  const mark = watermark == null ? -1 : position(axis, watermark);
  const side = mark > 0.5 ? -1 : 1;
  /** @param {number} offset Whether a tick here stays clear of the high watermark's label. */
  const clear = (offset) => {
    const distance = (position(axis, offset) - mark) * side * axis.cells;
    return distance < -2 || distance > 7 + count(offset).length / 2;
  };
  const ticks = cellStarts(axis).filter((offset) => offset % (5 * axis.step) === 0 && clear(offset));
  return h(
    "svg.axis",
    { "aria-hidden": true },
    h(
      "g",
      {},
      ticks.map((offset) =>
        h("text", { x: percent(position(axis, offset)), dx: 2, y: "70%" }, count(offset)),
      ),
    ),
    watermark != null && [
      vertical("watermark", axis, watermark, "20%", "100%"),
      h(
        "text.watermark-label",
        { x: percent(mark), dx: 6 * side, y: "70%", "text-anchor": side < 0 ? "end" : "start" },
        `${t("column.high_watermark")} ${count(watermark)}`,
      ),
    ],
  );
}
