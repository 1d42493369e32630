// Preferences and the lab key. Both work without browser storage, but then last only until a reload.

/** @param {"localStorage" | "sessionStorage"} area @param {string} name @param {string} [value] */
function stored(area, name, value) {
  try {
    if (value !== undefined) window[area].setItem(`minikafka.${name}`, value);
    return window[area].getItem(`minikafka.${name}`);
  } catch {
    return value ?? null;
  }
}

export const darkScheme = matchMedia("(prefers-color-scheme: dark)");

/** The theme that the user has chosen, or else the browser's. */
export const currentTheme = () => stored("localStorage", "theme") ?? (darkScheme.matches ? "dark" : "light");

export const settings = {
  language: stored("localStorage", "language") ?? navigator.language.slice(0, 2),
  theme: currentTheme(),
  display: stored("localStorage", "display") ?? "normal",
  shortcuts: stored("localStorage", "shortcuts") ?? "on",
};

/** @param {keyof typeof settings} name @param {string} value */
export function saveSetting(name, value) {
  settings[name] = value;
  stored("localStorage", name, value);
}

/**
 * Stores a key that the user has typed, alone or in the address that contains it.
 * @param {string} text
 */
export const saveKey = (text) => stored("sessionStorage", "key", /([\w-]*)\s*$/.exec(text)?.[1]);

/** Moves the key from the address to the tab's storage, so that it is not projected or bookmarked. */
export function takeKey() {
  const key = /^#key=([\w-]+)/.exec(location.hash)?.[1];
  if (key) history.replaceState(null, "", location.pathname + location.search);
  return stored("sessionStorage", "key", key);
}
