// Parses stream records and applies them to a state. Live view, scrubbing and replay all use `apply`.

/** @import { State, Tables } from "./schema.js" */
import { t } from "./i18n.js";
import { dictionary, META, SchemaError, TABLES, time } from "./schema.js";

/** @typedef {{type: string, version?: number, time_ms: number, tables: Record<string, Record<string, any>>}} StreamRecord */

const VERSION = 1;
const NAMES = /** @type {(keyof Tables)[]} */ (Object.keys(TABLES));

export const EMPTY = /** @type {State} */ ({
  time: 0,
  meta: {},
  ...Object.fromEntries(NAMES.map((name) => [name, new Map()])),
});

/**
 * Returns null for a record of an unknown type, and throws a translated error for a malformed one.
 * @param {string} line
 * @returns {StreamRecord | null}
 */
export function parse(line) {
  try {
    const record = JSON.parse(line);
    if (typeof record?.type !== "string") throw new SchemaError("type");
    if (record.type !== "snapshot" && record.type !== "update") return null;
    if (record.type === "snapshot" && record.version !== VERSION) {
      throw new Error(t("file.version", { found: record.version, supported: VERSION }));
    }
    time(record.time_ms, "time_ms");
    const tables = dictionary(record.tables, "tables");
    const meta = dictionary(tables.meta ?? {}, "meta");
    for (const [name, schema] of Object.entries(META)) {
      if (meta[name] != null) schema(meta[name], `meta.${name}`);
    }
    for (const name of NAMES) {
      for (const [key, row] of Object.entries(dictionary(tables[name] ?? {}, name))) {
        if (row !== null) TABLES[name](row, `${name}.${key}`);
      }
    }
    return record;
  } catch (cause) {
    if (cause instanceof SyntaxError) throw new Error(t("file.json"), { cause });
    if (cause instanceof SchemaError) throw new Error(t("file.field", { path: cause.message }), { cause });
    throw cause;
  }
}

/**
 * Returns the state after the records. Unchanged tables and rows are shared with `before`.
 * @param {State} before
 * @param {StreamRecord[]} records
 */
export function apply(before, records) {
  let base = before;
  let state = { ...base };
  for (const record of records) {
    if (record.type === "snapshot") {
      base = EMPTY;
      state = { ...base };
    }
    state.time = record.time_ms;
    state.meta = { ...state.meta, ...record.tables.meta };
    for (const name of NAMES) {
      if (!record.tables[name]) continue;
      /** @type {Map<string, any>} */
      let table = state[name];
      if (table === base[name]) table = new Map(table);
      for (const [key, row] of Object.entries(record.tables[name])) {
        if (row === null) table.delete(key);
        else table.set(key, row);
      }
      state[name] = table;
    }
  }
  return state;
}

/** @param {State} state @returns {StreamRecord} */
export function snapshotOf(state) {
  const tables = Object.fromEntries(NAMES.map((name) => [name, Object.fromEntries(state[name])]));
  return { type: "snapshot", version: VERSION, time_ms: state.time, tables: { meta: state.meta, ...tables } };
}

/** @param {State} state */
export const rowCount = (state) => NAMES.reduce((sum, name) => sum + state[name].size, 0);
