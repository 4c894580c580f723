// The rows of query results as a bag, in which a row can occur more than once.
//
// Added and changed rows are highlighted for a short time, and removed rows stay, struck out, for that time. Entries are
// stored in reverse display order, so that a new row is appended and yet appears at the top of unsorted results.
//
// The client passes the same object for a row until the row is removed, so rows are compared by identity.

import { compareSortKeys, sortKeys } from "./column_sort.js";
import { pairRows } from "./row_pairing.js";

export const HIGHLIGHT_MS = 2000;
const MAX_LIVE_ROWS = 200_000;
export const SAMPLE_ROWS = 200;
const MAX_SINGLE_INSERTS = 200; // more rows than this are appended and sorted together

/** Sorted bag of result rows that a subscription's changes are applied to. */
export class RowBag {
  constructor() {
    this.clear();
  }

  clear() {
    this.variables = [];
    this.entries = []; // { row, serial, sortKeys, state: "" | "added" | "changed" | "removed", highlightedUntil }
    this.order = []; // the columns by which the user has sorted
    this.orderedRows = null; // for a live query with ORDER BY, the current rows in that order
    this.entriesByRow = new Map();
    this.unplacedEntries = new Set(); // changed since the last `arrange`
    this.unindexedEntries = [];
    this.highlightedEntries = [];
    this.size = 0;
    this.nextSerial = 0;
  }

  /** Add complete results in their own order, without highlights. */
  fill(variables, rows) {
    this.variables = variables;
    this.insertEntries(rows.toReversed().map(row => this.createEntry(row, "")));
  }

  /** Apply a change. Return { added, removed, changed }, where `changed` has pairs of [old row, new row]. */
  applyChange({ added, removed }, now) {
    const change =
      added.length && removed.length
        ? pairRows(this.variables, this.sampleRows(), removed, added)
        : { added, removed, changed: [] };
    for (const row of change.removed) this.highlight(this.takeEntry(row), "removed", now);
    this.size -= change.removed.length;
    this.changeRows(change.changed, now);
    this.insertEntries(change.added.map(row => this.createEntry(row, "added", now + HIGHLIGHT_MS)));
    return change;
  }

  /** Put the entries into the order of `rows`, which are the current rows, unless the user has sorted them. */
  arrange(rows) {
    this.orderedRows = rows;
    if (this.order.length === 0) this.entries = arrangeEntries(this.entries, rows.toReversed(), this.unplacedEntries);
    this.unplacedEntries.clear();
  }

  /** Throw if there are more rows than the page can keep up to date. */
  checkLiveSize() {
    if (this.size <= MAX_LIVE_ROWS) return;
    throw new Error(
      `Live results can have at most ${MAX_LIVE_ROWS.toLocaleString("en-US")} rows. Add a FILTER or a LIMIT.`,
    );
  }

  /** Give entries their new rows. An entry keeps its position unless the order requires another. */
  changeRows(pairs, now) {
    const movesSingly = this.order.length > 0 && pairs.length <= MAX_SINGLE_INSERTS;
    for (const [before, after] of pairs) {
      const entry = this.takeEntry(before);
      if (movesSingly) this.entries.splice(this.findInsertIndex(entry), 1);
      entry.row = after;
      if (this.orderedRows) this.unplacedEntries.add(entry);
      entry.sortKeys = sortKeys(after, this.order);
      if (movesSingly) this.entries.splice(this.findInsertIndex(entry), 0, entry);
      this.indexEntry(entry);
      this.highlight(entry, "changed", now);
    }
    if (this.order.length > 0 && !movesSingly) this.sortEntries();
  }

  highlight(entry, state, now) {
    if (!entry.state) this.highlightedEntries.push(entry);
    entry.state = state;
    entry.highlightedUntil = now + HIGHLIGHT_MS;
  }

  createEntry(row, state, highlightedUntil = 0) {
    const entry = { row, serial: this.nextSerial, sortKeys: null, state, highlightedUntil };
    this.nextSerial += 1;
    return entry;
  }

  insertEntries(entries) {
    for (const entry of entries) {
      if (this.order.length) entry.sortKeys = sortKeys(entry.row, this.order);
      this.unindexedEntries.push(entry);
      if (entry.state) this.highlightedEntries.push(entry);
    }
    this.size += entries.length;
    if (entries.length > MAX_SINGLE_INSERTS) {
      this.entries = this.entries.concat(entries);
      if (this.order.length) this.sortEntries();
      return;
    }
    for (const entry of entries) {
      this.entries.splice(this.order.length ? this.findInsertIndex(entry) : this.entries.length, 0, entry);
    }
  }

  /** Sort the rows by [[variable, isDescending], ...]. An empty order restores the original one. */
  sortBy(order) {
    this.order = order;
    for (const entry of this.entries) entry.sortKeys = sortKeys(entry.row, order);
    this.sortEntries();
    if (this.orderedRows) this.arrange(this.orderedRows);
  }

  sortEntries() {
    this.entries.sort((a, b) => this.compareEntries(a, b));
  }

  compareEntries(a, b) {
    return -compareSortKeys(a.sortKeys, b.sortKeys, this.order) || a.serial - b.serial;
  }

  findInsertIndex(entry) {
    let [low, high] = [0, this.entries.length];
    while (low < high) {
      const middle = (low + high) >> 1;
      if (this.compareEntries(this.entries[middle], entry) < 0) low = middle + 1;
      else high = middle;
    }
    return low;
  }

  indexEntry(entry) {
    const duplicates = this.entriesByRow.get(entry.row);
    if (duplicates) duplicates.push(entry);
    else this.entriesByRow.set(entry.row, [entry]);
  }

  /** Index the pending entries, and return the index. Indexing is deferred because only live results need it. */
  updateIndex() {
    for (const entry of this.unindexedEntries.splice(0)) this.indexEntry(entry);
    return this.entriesByRow;
  }

  /** Remove one entry for a row from the index, and return it. */
  takeEntry(row) {
    const duplicates = this.updateIndex().get(row);
    const entry = duplicates?.pop();
    if (entry === undefined) throw new Error("the broker removed a row that is not in the results: subscribe again");
    if (duplicates.length === 0) this.entriesByRow.delete(row);
    return entry;
  }

  /** Clear expired highlights and drop their removed rows. Return whether any had expired. */
  expireHighlights(now) {
    const expired = this.highlightedEntries.filter(entry => entry.highlightedUntil <= now);
    if (expired.length === 0) return false;
    this.highlightedEntries = this.highlightedEntries.filter(entry => entry.highlightedUntil > now);
    if (expired.some(entry => entry.state === "removed")) {
      this.entries = this.entries.filter(entry => entry.state !== "removed" || entry.highlightedUntil > now);
    }
    for (const entry of expired) if (entry.state !== "removed") entry.state = "";
    return true;
  }

  /** Return the first rows in display order, enough to infer what the columns hold. */
  sampleRows() {
    const rows = [];
    for (let index = this.entries.length - 1; index >= 0 && rows.length < SAMPLE_ROWS; index -= 1) {
      if (this.entries[index].state !== "removed") rows.push(this.entries[index].row);
    }
    return rows;
  }

  currentRows() {
    return entriesToRows(this.entries);
  }
}

/**
 * Return entries in the order of their `rows`. Removed entries stay between their neighbors.
 *
 * Most entries are in order already, so the two lists are read side by side. Where they differ, either the entry is set
 * aside or a gap is left for the row, and the gaps are filled at the end. A wrong choice only takes longer.
 */
function arrangeEntries(entries, rows, unplacedEntries) {
  const [arranged, displaced, gaps] = [[], [], []];
  for (let entryIndex = 0, rowIndex = 0; entryIndex < entries.length || rowIndex < rows.length; ) {
    const entry = entries[entryIndex];
    const row = rows[rowIndex];
    if (entry && (entry.state === "removed" || entry.row === row)) {
      arranged.push(entries[entryIndex++]);
      if (entry.state !== "removed") rowIndex++;
    } else if (entry && (!row || unplacedEntries.has(entry) || entries[entryIndex + 1]?.row === row)) {
      displaced.push(entries[entryIndex++]);
    } else {
      gaps.push([arranged.length, rows[rowIndex++]]);
      arranged.push(null);
    }
  }
  const displacedByRow = Map.groupBy(displaced, entry => entry.row);
  for (const [index, row] of gaps) arranged[index] = displacedByRow.get(row).pop();
  return arranged;
}

/** Return the rows of entries in display order, without the removed ones that are still highlighted. */
export const entriesToRows = entries =>
  entries
    .filter(entry => entry.state !== "removed")
    .reverse()
    .map(entry => entry.row);
