// The saved queries of the Query view. All windows of a browser share them, but none overwrites another's work.
//
// Each query has a key in localStorage. A window also keeps its own copy of the queries that were edited or run in it.
// If another window has changed such a query, this window's version gets a new key, so both remain.

import { generateKey, loadValue, loadWindowValue, saveValue, saveWindowValue, storedKeys } from "../ui/storage.js";

export const QUERY_KEY_PREFIX = "query-";
const WINDOW_KEY = "open-queries";

/** Store of the states of the query panels, by the panel's ID. A state has at least a `text`. */
export class SavedQueries {
  #entries = new Map(); // ID -> { key, state, isOwn }, with the state that this window has last loaded or saved

  /** Return [[ID, state], ...], oldest first. */
  load() {
    for (const [id, { key, state }] of loadWindowValue(WINDOW_KEY) ?? []) {
      const entry = { key, state, isOwn: true };
      this.#entries.set(id, entry);
      if (wasChangedElsewhere(entry)) entry.key = generateKey(QUERY_KEY_PREFIX);
    }
    const ownKeys = new Set([...this.#entries.values()].map(({ key }) => key));
    for (const key of storedKeys(QUERY_KEY_PREFIX).filter(candidate => !ownKeys.has(candidate))) {
      const state = loadValue(key);
      let id = key;
      while (this.#entries.has(id)) id += "-other";
      if (typeof state?.text === "string") this.#entries.set(id, { key, state, isOwn: false });
    }
    return [...this.#entries].map(([id, { state }]) => [id, state]).sort(([a], [b]) => (a < b ? -1 : 1));
  }

  /** Save the state of a panel. `hasRun` says that the window shows results of the panel. */
  save(id, state, hasRun) {
    const entry = this.#entries.get(id) ?? { key: id, state: null, isOwn: true };
    this.#entries.set(id, entry);
    entry.isOwn ||= hasRun || state.text !== entry.state.text;
    if (wasChangedElsewhere(entry)) {
      if (!entry.isOwn) return;
      entry.key = generateKey(QUERY_KEY_PREFIX);
    }
    entry.state = state;
    saveValue(entry.key, state);
    this.#saveOwnEntries();
  }

  remove(id) {
    const entry = this.#entries.get(id);
    if (entry && !wasChangedElsewhere(entry)) saveValue(entry.key, null);
    this.#entries.delete(id);
    this.#saveOwnEntries();
  }

  #saveOwnEntries() {
    const ownEntries = [...this.#entries].filter(([, { isOwn }]) => isOwn);
    // An outdated copy would hide the saved state.
    if (!saveWindowValue(WINDOW_KEY, ownEntries)) saveWindowValue(WINDOW_KEY, null);
  }
}

function wasChangedElsewhere({ key, state }) {
  const stored = loadValue(key);
  return stored !== null && stored.text !== state?.text;
}
