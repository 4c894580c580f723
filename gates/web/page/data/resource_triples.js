// The live table of a resource's properties or references.
//
// An inferred triple is in its source graph like any other, and also in that graph's inferred graph. The table shows the
// former, and a second subscription to the latter says which rows to mark.

import { findInferredSource } from "../rdf/derived_graphs.js";
import { cachedLabel, clearLabelCache, isLabelProperty, languageRank } from "../rdf/labels.js";
import { findDistinguishingPrefixes, prefixesByNamespace, splitIri } from "../rdf/prefixes.js";
import { shortName, termText } from "../rdf/term_view.js";
import { rowKey } from "../rdf/terms.js";
import { QueryResults } from "../results/query_results.js";
import { ResultsDisplay } from "../results/results_display.js";
import { button, el, pluralize, setText } from "../ui/dom.js";
import { formatNumber } from "../ui/format.js";
import { iconButton } from "../ui/icons.js";
import { routeHref } from "../ui/router.js";
import { NestedTriples } from "./nested_triples.js";
import { ProofDialog } from "./proof_dialog.js";
import { buildInferredTriplesQuery, buildLinkQuery, buildTriplesQuery, fetchLinks } from "./resource_queries.js";
import { ValueEditor, isEditable } from "./value_editor.js";

// A property with more triples gets a link to its own query, so that a room's observations do not bury its sensors.
const MAX_TRIPLES_PER_PROPERTY = 200;
const MAX_SHOWN_BLANK_SUBJECTS = 3;
const ROWS_PER_PAGE = 200;
const COUNTING_NOTE_DELAY_MS = 500;

const tripleKey = row => rowKey(row, ["subject", "property", "value"]);
const hasBlankSubject = row => row.subject?.type === "bnode";

/** Section with the triples that have a resource as their subject, or as their object. */
export class ResourceTriples {
  constructor(iri, title, isIncoming) {
    Object.assign(this, { iri, isIncoming });
    this.results = new QueryResults();
    this.inferred = new QueryResults();
    this.inferredKeys = new Set();
    this.graphs = new Set(); // the IRIs of the named graphs that have had a row
    this.namedKeys = new Set(); // of the triples that are in a named graph
    this.prefixesByIri = new Map();
    this.rowsByButton = new WeakMap();
    this.decorateRow = null; // as in ResultsTable, for further marks
    this.placeholder = el("span");
    this.noun = title.toLowerCase();
    this.blankNote = el("span", { class: "spacer" });
    this.blankButton = button("Show", () => {
      this.showsBlankNodes = !this.showsBlankNodes;
      this.updateBlankNodeBar();
      this.display.refresh();
    });
    this.blankBar = el("p", { class: "tools omitted-link", hidden: true }, this.blankNote, this.blankButton);
    this.rowLimit = ROWS_PER_PAGE;
    this.moreNote = el("span", { class: "spacer" });
    const moreButton = button("Show more", () => {
      this.rowLimit += ROWS_PER_PAGE;
      this.display.refresh();
    });
    this.moreBar = el("p", { class: "tools omitted-link more-rows", hidden: true }, this.moreNote, moreButton);
    this.nested = isIncoming ? null : new NestedTriples(iri, () => this.display.refresh());
    this.results.addEventListener("rows", () => this.handleRows()); // before the display's listener
    this.results.addEventListener("change", ({ detail: { added, removed, changed } }) => {
      const rows = [added, removed, ...changed].flat();
      if (rows.some(({ property }) => isLabelProperty(property.value))) clearLabelCache();
    });
    this.inferred.addEventListener("rows", () => this.handleInferredRows());
    this.display = new ResultsDisplay(this.results, title, {
      placeholder: this.placeholder,
      filterEntries: entries => this.arrangeEntries(entries),
    });
    this.display.table.grid.wrapText();
    this.display.table.decorateRow = (row, cells, isRemoved) => {
      this.nested?.decorate(cells[1], row, this.showsExactTerms);
      this.markRow(row, cells[1], isRemoved);
      this.results.variables.forEach((name, column) => {
        cells[column].dataset.prefix = this.findPrefix(row[name], name === "property") ?? "";
      });
      this.decorateRow?.(row, cells);
    };
    this.results.addEventListener("reset", () =>
      this.results.bag.sortBy(["property", isIncoming ? "subject" : "value"].map(name => [name, false, true])),
    );
    this.omitted = el("div");
    this.countingNote = el("p", { class: "muted", hidden: true }, `Counting the ${this.noun}…`);
    this.header = el("div", { class: "tools" }, el("h3", { class: "spacer" }, title));
    this.element = el(
      "section",
      { class: `resource-triples ${this.noun}` },
      this.header,
      this.countingNote,
      el("div", { class: "wide" }, this.omitted, this.blankBar, this.display.element, this.moreBar),
    );
  }

  /** Whether it is known which rows are inferred, or cannot be found out. */
  get hasMarks() {
    return this.inferred.hasResults || Boolean(this.inferred.error);
  }

  get hidesBlankNodes() {
    return !this.blankBar.hidden && !this.showsBlankNodes;
  }

  get showsExactTerms() {
    return this.display.table.showsExactTerms;
  }

  setExactTerms(isOn) {
    this.display.table.showsExactTerms = isOn;
    this.display.refresh();
  }

  /** Return the prefix to show before a term: that of an ambiguous name, or of a property without a label. */
  findPrefix(term, isProperty) {
    if (term?.type !== "uri" || this.showsExactTerms) return undefined;
    if (isProperty && cachedLabel(term.value) === null) return this.knownPrefixes.get(splitIri(term.value)[0]);
    return this.prefixesByIri.get(term.value);
  }

  isInferred(row) {
    return this.inferredKeys.has(`${row.graph?.value ?? ""} ${tripleKey(row)}`);
  }

  canEdit(row) {
    // With sparql.union_default_graph, the triples of named graphs only seem to be in the default graph.
    const mayBeCopy = !row.graph && this.namedKeys.has(tripleKey(row));
    return !this.isIncoming && this.hasMarks && !this.isInferred(row) && !mayBeCopy && isEditable(row);
  }

  edit(row) {
    return new ValueEditor(this.iri, row, this.results.rows());
  }

  /** Count the triples, and subscribe to those that can be shown. Return the result of `fetchLinks`. */
  async inspect(signal) {
    const timer = setTimeout(() => {
      this.countingNote.hidden = this.sparql !== undefined;
    }, COUNTING_NOTE_DELAY_MS);
    try {
      const links = await fetchLinks(this.iri, this.isIncoming, signal);
      signal.throwIfAborted();
      this.show(links);
      return links;
    } finally {
      clearTimeout(timer);
      this.countingNote.hidden = true;
    }
  }

  /** Subscribe to the triples, given the result of `fetchLinks`. */
  show(links) {
    const largeLinks = links.filter(({ count }) => count > MAX_TRIPLES_PER_PROPERTY);
    const sparql = buildTriplesQuery(
      this.iri,
      this.isIncoming,
      largeLinks,
      links.some(({ inNamedGraphs }) => inNamedGraphs),
    );
    if (sparql === this.sparql) return;
    this.sparql = sparql;
    this.largeLinks = largeLinks;
    this.results.run(sparql, { isLive: true });
    this.omitted.replaceChildren(
      ...largeLinks.map(link => {
        const name = shortName(link.property);
        const href = routeHref("query", {
          sparql: buildLinkQuery(`${termText({ type: "uri", value: this.iri })}: ${name}`, link),
          live: 1,
        });
        return el(
          "p",
          { class: "tools omitted-link" },
          el("span", { class: "spacer" }, `${name}: more than ${MAX_TRIPLES_PER_PROPERTY}`),
          el("a", { class: "button", href, "aria-label": `View live: ${name}` }, "View live"),
        );
      }),
    );
  }

  /** Choose the entries to show, and put the inferred ones last. Entries are in reverse display order. */
  arrangeEntries(entries) {
    let shown = this.hidesBlankNodes ? entries.filter(({ row }) => !hasBlankSubject(row)) : entries;
    const isSortedByUser = this.results.bag.order.length < 2;
    if (!isSortedByUser) shown = sortByLanguage(shown);
    this.moreBar.hidden = shown.length <= this.rowLimit;
    setText(this.moreNote, `The first ${formatNumber(this.rowLimit)} of ${pluralize(shown.length, "row")}`);
    return shown.toSorted((a, b) => this.isInferred(b.row) - this.isInferred(a.row)).slice(-this.rowLimit);
  }

  handleRows() {
    const rows = this.results.rows();
    this.namedKeys = new Set(rows.filter(({ graph }) => graph).map(tripleKey));
    this.knownPrefixes = prefixesByNamespace();
    const terms = rows.flatMap(row => Object.values(row)).filter(term => term?.type === "uri");
    this.prefixesByIri = findDistinguishingPrefixes(terms.map(({ value }) => value));
    this.subscribeToInferred(rows);
    this.nested?.subscribe(rows, this.largeLinks);
    this.updateBlankNodeBar();
  }

  subscribeToInferred(rows) {
    for (const { graph } of rows) if (graph?.type === "uri") this.graphs.add(graph.value);
    const sparql = buildInferredTriplesQuery(this.iri, this.isIncoming, this.largeLinks, this.graphs);
    if (sparql === this.inferredSparql) return;
    this.inferredSparql = sparql;
    this.inferred.run(sparql, { isLive: true });
  }

  handleInferredRows() {
    this.inferredKeys = new Set(
      this.inferred.rows().map(row => `${findInferredSource(row.graph.value) ?? ""} ${tripleKey(row)}`),
    );
    this.display.refresh();
  }

  updateBlankNodeBar() {
    const count = this.results.rows().filter(hasBlankSubject).length;
    this.blankBar.hidden = count <= MAX_SHOWN_BLANK_SUBJECTS;
    setText(this.blankNote, `${pluralize(count, "reference")} from blank nodes`);
    setText(this.blankButton, this.showsBlankNodes ? "Hide" : "Show");
    setText(this.placeholder, `No ${this.omitted.hasChildNodes() || this.hidesBlankNodes ? "other " : ""}${this.noun}`);
  }

  /** Put the mark of an inferred triple, or the button that edits a value, at the end of a cell. */
  markRow(row, cell, isRemoved) {
    const kind = isRemoved ? "" : this.chooseMark(row);
    let mark = cell.querySelector(".row-mark");
    if (!mark || cell.dataset.mark !== kind) {
      mark?.remove();
      mark = kind && (kind === "inferred" ? this.createProofButton() : this.createEditButton(row));
      cell.append(...(mark ? [mark] : []));
      cell.dataset.mark = kind;
    }
    if (kind) this.rowsByButton.set(mark, row);
  }

  chooseMark(row) {
    if (this.isInferred(row)) return "inferred";
    return this.canEdit(row) ? "editable" : "";
  }

  createProofButton() {
    const onClick = ({ currentTarget }) => {
      const resource = { type: "uri", value: this.iri };
      const { subject = resource, property, value = resource, graph } = this.rowsByButton.get(currentTarget);
      new ProofDialog([subject, property, value], graph?.value);
    };
    const title = "The broker infers this from other triples. Show why.";
    return button("inferred", onClick, { class: "badge row-mark", title });
  }

  createEditButton({ property }) {
    const onClick = ({ currentTarget }) => {
      this.display.table.element.focus(); // gets the focus back afterwards, because a new value replaces the button
      this.edit(this.rowsByButton.get(currentTarget));
    };
    return iconButton("Pencil", `Edit ${shortName(property.value)}`, onClick, { class: "quiet row-mark needs-update" });
  }

  destroy() {
    this.results.stop();
    this.inferred.stop();
    this.nested?.destroy();
    this.display.destroy();
  }
}

/** Sort the entries of each property by language, with the user's languages last, which is at the top of the table. */
function sortByLanguage(entries) {
  const language = ({ row }) => row.value?.["xml:lang"] ?? "";
  const rank = ({ row }) => languageRank(row.value ?? {});
  return [...Map.groupBy(entries, ({ row }) => row.property.value).values()].flatMap(group =>
    group.sort((a, b) => rank(b) - rank(a) || language(b).localeCompare(language(a))),
  );
}
