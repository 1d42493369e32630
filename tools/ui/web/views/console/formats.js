// The formats in which keys and values can be read and written, as choices for a select.

import { load } from "../../api.js";
import { t, term } from "../../i18n.js";

const SCALARS = ["short", "int", "long", "float", "double", "uuid"];
const REFRESH_MS = 60_000;

/** @returns {{framed: string[], types: string[]}} */
const schemas = () => load("formats", "", REFRESH_MS).data ?? { framed: [], types: [] };

/** @param {string[]} formats They have the same names as in the flags of `consume` and `produce`. */
const named = (formats) => formats.map((it) => [it, it]);

/** @param {string} current It comes from the address, perhaps before the server has listed it. */
export const readingFormats = (current) => [
  ["", t("produce.automatic")],
  ...named([...new Set(["raw", ...SCALARS, ...schemas().types, current])].filter(Boolean)),
];

export const writingFormats = () => [
  ...["text", "hex"].map((it) => [it, term("format", it)]),
  ...named([...SCALARS, ...schemas().framed, ...schemas().types]),
];
