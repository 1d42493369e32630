// The address of the page, such as `#/topics/orders/records?key=42`. Browsers never send it to the server.

import { update } from "./store.js";

/** @typedef {Record<string, string | number | boolean | null | undefined>} Params */

/** @param {string} text */
function decode(text) {
  try {
    return decodeURIComponent(text);
  } catch {
    return text;
  }
}

export function route() {
  const [, path = "", search = ""] = /^#\/([^?]*)\??(.*)/s.exec(location.hash) ?? [];
  const [page = "", name, tab] = path.split("/").map(decode);
  /** @type {Record<string, string | undefined>} */
  const params = Object.fromEntries(new URLSearchParams(search));
  return { page, name, tab, path, params };
}

/**
 * Formats a query, with its question mark. It omits empty values.
 * @param {Params} params
 */
export function query(params) {
  const pairs = Object.entries(params).filter(([, value]) => value || value === 0);
  return pairs.length ? `?${new URLSearchParams(pairs.map(([name, value]) => [name, String(value)]))}` : "";
}

/** @param {string[]} segments @param {Params} params */
export const href = (segments, params = {}) =>
  `#/${segments.map(encodeURIComponent).join("/")}${query(params)}`;

/**
 * Changes parameters without adding to the browser's history, and returns to the first page of a list.
 * @param {Params} changes
 */
export function setParams(changes) {
  const { path, params } = route();
  history.replaceState(null, "", `#/${path}${query({ ...params, page: null, ...changes })}`);
  update();
}
