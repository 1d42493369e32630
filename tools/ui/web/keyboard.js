// Keyboard shortcuts. Each one duplicates a control that Tab also reaches.

import { goLive, seek, togglePlayback } from "./playback.js";
import { route } from "./route.js";
import { settings } from "./settings.js";
import { recording, shownPartitions, shownState, ui, update } from "./store.js";

/** Opens the actions of the focused node, or else of the selected partition's leader. */
function openActions() {
  const state = shownState();
  const leader = state.partitions.get(shownPartitions(state)[0])?.leader;
  const node =
    document.activeElement?.closest("[data-node]") ??
    document.querySelector(`[data-node="${leader}"]`) ??
    document.querySelector("[data-node]");
  node?.querySelector("button")?.focus();
  node?.querySelector("button")?.click();
}

/** @param {number} ms */
const skip = (ms) => seek((ui.cursor ?? recording().end) + ms);

/** @type {Record<string, (() => void) | undefined>} */
const REPLICATION_SHORTCUTS = {
  b: openActions,
  s: () => update({ dialog: "scenarios" }),
  " ": togglePlayback,
  "[": () => skip(-1000),
  "]": () => skip(1000),
  l: goLive,
};

/** @type {Record<string, (() => void) | undefined>} */
const SHORTCUTS = {
  1: () => (location.hash = "#/"),
  2: () => (location.hash = "#/topics"),
  3: () => (location.hash = "#/groups"),
  4: () => (location.hash = "#/clients"),
  "/": () => document.getElementById("search")?.focus(),
  "?": () => update({ dialog: "help" }),
};

/** @type {Record<string, number | undefined>} */
const ARROWS = { ArrowLeft: -1, ArrowUp: -1, ArrowRight: 1, ArrowDown: 1 };

/** @param {KeyboardEvent} event */
export function onKey(event) {
  const { target, key } = event;
  if (event.ctrlKey || event.metaKey || event.altKey || ui.dialog || !(target instanceof Element)) return;
  if (target.matches("input:not([type=range]), select, textarea")) return;
  if (key === " " && target.matches("button, summary")) return;
  const direction = ARROWS[key];
  const shortcut = SHORTCUTS[key] ?? (route().page ? null : REPLICATION_SHORTCUTS[key]);
  if (direction && target instanceof HTMLButtonElement) {
    const region = target.closest("section, header, footer");
    const buttons = [...(region?.querySelectorAll("button") ?? [])].filter((it) => !it.disabled);
    buttons.at((buttons.indexOf(target) + direction) % buttons.length)?.focus();
    event.preventDefault();
  } else if (settings.shortcuts === "on" && shortcut) {
    shortcut();
    event.preventDefault();
  }
}
