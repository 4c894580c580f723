// The rows of query results as a bag, in which a row can occur more than once.
//
// Added rows are highlighted for a short time, and removed rows stay for that time while they fade out. Entries are
// stored in reverse display order, so that a new row is appended and yet appears at the top of unsorted results.

import { compareSortKeys, sortKeys } from "./order.js";
import { rowKey } from "./terms.js";

export const HIGHLIGHT_MS = 2000;
const MAX_ROWS = 200_000;
const MAX_SINGLE_INSERTS = 200; // more rows than this are appended and sorted together
const INDEX_BATCH_ROWS = 5000; // few enough to index without a visible pause

/** Sorted bag of result rows that notifications are applied to. */
export class RowBag {
  constructor() {
    this.clear();
  }

  clear() {
    this.variables = [];
    this.entries = []; // { row, serial, sortKeys, state: "" | "added" | "removed", highlightedUntil }
    this.order = [];
    this.entriesByKey = new Map(); // a notification identifies a removed row only by its values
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

  /**
   * Apply a notification, and return the rows that it added and removed.
   *
   * Initial results are not highlighted. If a subscription had to restart, they are compared with the current rows.
   */
  applyNotification({ sequence, addedResults, removedResults }, now) {
    for (const name of addedResults.head.vars) if (!this.variables.includes(name)) this.variables.push(name);
    let [added, removed] = [addedResults, removedResults].map(side => side.results.bindings);
    if (sequence === 0 && this.size === 0) {
      this.fill(this.variables, added);
    } else {
      if (sequence === 0) [added, removed] = this.deltaTo(added);
      for (const row of removed) this.removeRow(row, now);
      this.insertEntries(added.map(row => this.createEntry(row, "added", now + HIGHLIGHT_MS)));
    }
    if (this.size > MAX_ROWS) throw new Error(`the results have more than ${MAX_ROWS} rows, too many to display`);
    return { added, removed };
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

  /** Sort the rows by [[variable, isDescending], ...]. An empty order restores the order of arrival. */
  sortBy(order) {
    this.order = order;
    for (const entry of this.entries) entry.sortKeys = sortKeys(entry.row, order);
    this.sortEntries();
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
    const key = rowKey(entry.row, this.variables);
    const duplicates = this.entriesByKey.get(key);
    if (duplicates) duplicates.push(entry);
    else this.entriesByKey.set(key, [entry]);
  }

  /** Index up to `count` pending entries, and return the index. Indexing is deferred because only removals need it. */
  updateIndex(count = this.unindexedEntries.length) {
    for (const entry of this.unindexedEntries.splice(-count, count)) this.indexEntry(entry);
    return this.entriesByKey;
  }

  removeRow(row, now) {
    const key = rowKey(row, this.variables);
    const duplicates = this.updateIndex().get(key);
    const entry = duplicates?.pop();
    if (entry === undefined) throw new Error("the broker removed a row that is not in the results: subscribe again");
    if (duplicates.length === 0) this.entriesByKey.delete(key);
    this.size -= 1;
    entry.state = "removed";
    entry.highlightedUntil = now + HIGHLIGHT_MS;
    this.highlightedEntries.push(entry);
  }

  /** Return the rows to add and to remove so that the bag equals `rows`. */
  deltaTo(rows) {
    const unmatched = new Map([...this.updateIndex()].map(([key, entries]) => [key, entries.map(entry => entry.row)]));
    const added = rows.filter(row => !unmatched.get(rowKey(row, this.variables))?.pop());
    return [added, [...unmatched.values()].flat()];
  }

  /** Clear expired highlights and drop the rows that have faded out. Return whether any had expired. */
  expireHighlights(now) {
    this.updateIndex(Math.min(INDEX_BATCH_ROWS, this.unindexedEntries.length));
    const expired = this.highlightedEntries.filter(entry => entry.highlightedUntil <= now);
    if (expired.length === 0) return false;
    this.highlightedEntries = this.highlightedEntries.filter(entry => entry.highlightedUntil > now);
    if (expired.some(entry => entry.state === "removed")) {
      this.entries = this.entries.filter(entry => entry.state !== "removed" || entry.highlightedUntil > now);
    }
    for (const entry of expired) if (entry.state === "added") entry.state = "";
    return true;
  }

  /** Return the rows in display order, without those that are fading out. */
  currentRows() {
    return this.entries.filter(entry => entry.state !== "removed").reverse().map(entry => entry.row);
  }
}
