// The current results of a subscription, as rows of SPARQL's JSON results ("bindings").
//
// The results are a bag of entries, each with a row and the sort key that the broker has computed for the row. Without
// sort keys, the entries stay in their order of arrival. Equal rows share one binding, which stays the same object
// while any of them is in the results. A small change of a sorted list is made in place. After any other change, the
// list is sorted, and rid of removed entries, only when it is read.

const MAX_EDITS_IN_PLACE = 100;

const compareTexts = (a, b) => (a < b ? -1 : Number(a > b));

/** Return a text that identifies a term. Such texts sort by the term's value, with unbound variables first. */
function identifyTerm(term) {
  if (!term) return "";
  const { type, value, datatype = "", "xml:lang": language = "", "its:dir": direction = "" } = term;
  const text = type === "triple" ? identifyRow(value, ["subject", "predicate", "object"]) : value;
  return `=${text.replaceAll("\0", "\0\x02")}\0\x01${type} ${language} ${direction} ${datatype}`;
}

const identifyRow = (binding, variables) =>
  variables.map(name => identifyTerm(Object.hasOwn(binding, name) && binding[name])).join("\0\0");

export class ResultList {
  variables = [];
  isOrdered = false;
  #rowsById = new Map(); // { id, binding, count }
  #copiesById = new Map(); // the entries that have the same sort key and row
  #entries = []; // { id, row, isRemoved }, where the ID consists of the sort key and the row's ID
  #size = 0;
  #bindings = null; // those of the entries, while the entries are in order and none is marked as removed

  /** Return the bindings in the query's order. */
  list() {
    if (!this.#bindings) {
      this.#compact();
      if (this.isOrdered) this.#entries.sort((a, b) => compareTexts(a.id, b.id));
      this.#bindings = this.#entries.map(entry => entry.row.binding);
    }
    return this.#bindings.slice();
  }

  /** Apply notifications. Return the net change as { added, removed }, or null if the list is as it was. */
  apply(notifications) {
    const edits = this.#readEdits(notifications);
    const rowCounts = sumSigns(edits, edit => edit.row);
    const change = { added: [], removed: [] };
    for (const [{ binding }, count] of rowCounts) {
      for (let n = Math.abs(count); n > 0; n--) (count > 0 ? change.added : change.removed).push(binding);
    }
    const hasSameRows = change.added.length + change.removed.length === 0;
    const previousList = hasSameRows ? this.list() : null;

    const isRestart = notifications.some(({ sequence }) => sequence === 0);
    if (!this.isOrdered || isRestart || edits.length > MAX_EDITS_IN_PLACE) this.#bindings = null;
    const entryCounts = sumSigns(edits, edit => edit.id);
    for (const { id, row, sign } of edits) {
      if (Math.sign(entryCounts.get(id)) !== sign) continue;
      entryCounts.set(id, entryCounts.get(id) - sign);
      if (sign > 0) this.#add(id, row);
      else this.#remove(id);
    }
    for (const row of rowCounts.keys()) if (row.count === 0) this.#rowsById.delete(row.id);
    if (this.#entries.length > 2 * this.#size) this.#compact();
    return hasSameRows && this.list().every((binding, index) => binding === previousList[index]) ? null : change;
  }

  /** Convert notifications to a list of { id, row, sign }. Initial results replace all that came before them. */
  #readEdits(notifications) {
    let edits = [];
    const read = (results, keys, sign) =>
      results?.results?.bindings.forEach((binding, index) => {
        const id = identifyRow(binding, this.variables);
        if (!this.#rowsById.has(id)) this.#rowsById.set(id, { id, binding, count: 0 });
        edits.push({ id: keys ? `${keys[index]}\0${id}` : id, row: this.#rowsById.get(id), sign });
      });
    const start = notifications.findLastIndex(({ sequence }) => sequence === 0);
    if (start >= 0) {
      this.#compact();
      edits = this.#entries.map(({ id, row }) => ({ id, row, sign: -1 }));
      this.variables = notifications[start].addedResults.head?.vars ?? [];
      this.isOrdered = "addedKeys" in notifications[start];
    }
    for (const { addedResults, addedKeys, removedResults, removedKeys } of notifications.slice(Math.max(start, 0))) {
      read(removedResults, removedKeys, -1);
      read(addedResults, addedKeys, 1);
    }
    return edits;
  }

  #add(id, row) {
    const entry = { id, row, isRemoved: false };
    if (this.#copiesById.has(id)) this.#copiesById.get(id).push(entry);
    else this.#copiesById.set(id, [entry]);
    const index = this.#bindings ? this.#findIndex(id) : this.#entries.length;
    this.#entries.splice(index, 0, entry);
    this.#bindings?.splice(index, 0, row.binding);
    this.#size++;
    row.count++;
  }

  #remove(id) {
    const copies = this.#copiesById.get(id);
    if (!copies) return;
    const entry = copies.pop();
    if (copies.length === 0) this.#copiesById.delete(id);
    entry.isRemoved = true;
    this.#size--;
    entry.row.count--;
    if (!this.#bindings) return;
    const index = this.#entries.indexOf(entry, this.#findIndex(id));
    this.#entries.splice(index, 1);
    this.#bindings.splice(index, 1);
  }

  /** Return the index of the first sorted entry whose ID is not less than `id`. */
  #findIndex(id) {
    let [low, high] = [0, this.#entries.length];
    while (low < high) {
      const middle = (low + high) >> 1;
      if (this.#entries[middle].id < id) low = middle + 1;
      else high = middle;
    }
    return low;
  }

  #compact() {
    this.#entries = this.#entries.filter(entry => !entry.isRemoved);
  }
}

function sumSigns(edits, getGroup) {
  const sums = new Map();
  for (const edit of edits) sums.set(getGroup(edit), (sums.get(getGroup(edit)) ?? 0) + edit.sign);
  return sums;
}
