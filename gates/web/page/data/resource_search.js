// Search for resources by their IRI, label, local name or any other text, in all graphs.
//
// The queries run one after the other, so the labels, which are few, appear first. Further typing aborts the running
// query, which makes the broker cancel it. Blank nodes have a query of their own, because a remote store can label
// them differently in each result.
//
// One query over a large dataset would time out, and its matches would be lost. So such a dataset is read in parts.
// The rarer properties with texts come first, because names are among them.
//
// The search is repeated, so that what was deleted leaves the screen. The longer it takes, the longer is the pause.

import { selectRows } from "../api/broker.js";
import { chooseLabel, requestLabel } from "../rdf/labels.js";
import { abbreviateIri, findDistinguishingPrefixes, isValidIri } from "../rdf/prefixes.js";
import { renderResourceLink, shortName } from "../rdf/term_view.js";
import { rowKey } from "../rdf/terms.js";
import { arrangeChildren, el, pluralize, statusLine } from "../ui/dom.js";
import { formatNumber } from "../ui/format.js";
import { renderTable } from "../ui/table.js";
import { blankNodeButton } from "./blank_node_dialog.js";
import { splitWords, writeTextPattern } from "./resource_search_patterns.js";
import {
  MAX_CANDIDATES,
  MAX_ROWS,
  buildBlankNodeQuery,
  buildClassesQuery,
  buildIriQuery,
  buildLabelQuery,
  buildLiteralQuery,
  buildLocalNameQuery,
  buildSimilarNodesQuery,
  buildSizeQuery,
} from "./resource_search_queries.js";
import { isVocabularyIri } from "./vocabularies.js";

const TYPING_DELAY_MS = 250;
const MAX_TYPED_CHARS = 200; // the broker limits the length of a regular expression
const [MIN_REFRESH_PAUSE_MS, REFRESH_PAUSE_FACTOR] = [10_000, 20];
const MAX_RESULTS = 50;
const MAX_CLASSES = 3;
// The parts of a large dataset grow, because each query also has to skip the triples before its part.
const [FIRST_PART_TRIPLES, MAX_PART_TRIPLES, PART_GROWTH_FACTOR] = [300_000, 2_000_000, 3];
const [MAX_TEXT_PROPERTIES, TRIPLES_PER_TEXT_PROPERTY] = [20, 100_000];
const [CHARS_BEFORE_MATCH, CHARS_AFTER_MATCH] = [40, 80];

/** Search field (`input`) and its results (`element`). */
export class ResourceSearch {
  /**
   * @param onToggle Called when `isActive` may have changed.
   * @param getOverview Returns the `graphNames` and the `properties` that the overview lists, as far as it has them.
   */
  constructor(onToggle, getOverview) {
    this.onToggle = onToggle;
    this.getOverview = getOverview;
    this.input = el("input", {
      type: "search",
      placeholder: "Search any text",
      "aria-label": "Search data",
      autocomplete: "off",
      maxlength: MAX_TYPED_CHARS,
      on: { input: () => this.restart() },
    });
    this.status = statusLine();
    this.body = el("tbody");
    this.table = renderTable("Search results", ["Resource", "Class", ["IRI", { class: "example" }]], this.body);
    this.element = el("div", { class: "data-stack search-results", hidden: true }, this.status.element, this.table);
  }

  get isActive() {
    return this.input.value.trim() !== "";
  }

  /** Search for a text, unless the field already has it. */
  setText(text) {
    if (text === this.input.value) return;
    this.input.value = text.slice(0, MAX_TYPED_CHARS);
    this.restart();
  }

  restart() {
    clearTimeout(this.timer);
    this.controller?.abort();
    this.element.hidden = !this.isActive;
    this.table.hidden = true;
    this.status.show("Searching…");
    if (this.isActive) this.timer = setTimeout(() => this.search(this.input.value.trim()), TYPING_DELAY_MS);
    this.onToggle();
  }

  /** Show the results as they arrive, and then keep them up to date. */
  async search(text) {
    const { signal } = (this.controller = new AbortController());
    this.body.replaceChildren();
    this.shownRows = new Map();
    for (let isFirst = true; !signal.aborted; isFirst = false) {
      const startedAt = performance.now();
      if (isFirst || !document.hidden) await this.findResults(text, signal, isFirst);
      const pauseMs = Math.max(MIN_REFRESH_PAUSE_MS, REFRESH_PAUSE_FACTOR * (performance.now() - startedAt));
      await new Promise(resolve => setTimeout(resolve, pauseMs));
    }
  }

  /** Search once. Without `showsProgress`, the earlier results stay until all the new ones are known. */
  async findResults(text, signal, showsProgress) {
    const iris = new Set();
    const rows = new Map();
    const omissions = new Set();
    const overview = this.getOverview();
    const { graphNames } = overview;
    let scanNote = "";
    const showProgress = () => {
      if (!showsProgress) return;
      this.showRows(rows);
      this.status.show(`${iris.size > 0 ? `${pluralize(iris.size, "result")} so far. ` : ""}Searching…${scanNote}`);
    };
    const queries = listQueries(text, overview, signal, readCount => {
      scanNote = " The dataset is large and has no text index, so this can take minutes.";
      if (readCount > 0) scanNote += ` ${formatNumber(readCount)} triples are done.`;
      showProgress();
    });
    const wordsPattern = new RegExp(splitWords(text).map(writeTextPattern).join("|"), "gu");
    try {
      for await (const matches of findMatches(queries, signal, reason => omissions.add(reason))) {
        const newMatches = matches.filter(
          ({ resource }) => iris.size < MAX_RESULTS && !iris.has(resource.value) && iris.add(resource.value),
        );
        for (const match of await addClasses(newMatches, graphNames, signal)) {
          const key = JSON.stringify(match);
          rows.set(key, this.shownRows.get(key) ?? createRow(match, wordsPattern));
        }
        signal.throwIfAborted();
        if (iris.size === MAX_RESULTS) break;
        showProgress();
      }
      this.showRows(rows);
      this.showOutcome(text, iris.size, omissions);
    } catch (error) {
      if (!signal.aborted) this.status.show(error.message, true);
    }
  }

  /** Show rows, which are given by the JSON of their match. Those that stay keep the focus. */
  showRows(rows) {
    this.shownRows = rows;
    arrangeChildren(this.body, [...rows.values()]);
    this.table.hidden = rows.size === 0;
  }

  showOutcome(text, resultCount, omissions) {
    const count = pluralize(resultCount, "result");
    const isCutShort = omissions.size > 0 && resultCount < MAX_RESULTS;
    let message = count;
    if (isCutShort) message = `${count}. The search was cut short: ${[...omissions].join("; ")}`;
    else if (resultCount === MAX_RESULTS) message = `The first ${MAX_RESULTS} results. Type more to narrow the search.`;
    else if (resultCount === 0)
      message = `No label, name or other text contains “${text}”. Try fewer or shorter words.`;
    if (message !== this.status.element.textContent) this.status.show(message, isCutShort); // or it is announced again
  }
}

/**
 * Yield the queries of a search.
 *
 * @param onLongScan Called with the number of triples that are done, before each part of a large dataset.
 */
async function* listQueries(text, { graphNames, properties }, signal, onLongScan) {
  const hasMoreThan = async count => (await selectRows(buildSizeQuery(count), signal)).length > 0;
  const listScans = part => [
    buildLocalNameQuery(text, part),
    buildLiteralQuery(text, part),
    buildBlankNodeQuery(text, graphNames, part),
  ];
  yield* [buildIriQuery(text), buildLabelQuery(text)].filter(Boolean);
  if (!(await hasMoreThan(FIRST_PART_TRIPLES))) return yield* listScans(null);
  onLongScan(0);
  const textProperties = properties
    .filter(({ iri, example }) => isValidIri(iri) && example?.type === "literal" && !example.datatype)
    .sort((a, b) => a.count - b.count);
  for (const { iri } of textProperties.slice(0, MAX_TEXT_PROPERTIES))
    yield buildLiteralQuery(text, { offset: 0, limit: TRIPLES_PER_TEXT_PROPERTY, property: iri });
  const part = { offset: 0, limit: FIRST_PART_TRIPLES };
  do {
    onLongScan(part.offset);
    yield* listScans(part);
    part.offset += part.limit;
    part.limit = Math.min(PART_GROWTH_FACTOR * part.limit, MAX_PART_TRIPLES);
  } while (await hasMoreThan(part.offset));
}

/**
 * Yield lists of the rows that some queries find. Blank nodes follow the IRIs, and the terms of ontologies come last.
 *
 * @param onOmission Called with the reason if matches may be missing, for example because a query has timed out.
 */
async function* findMatches(queries, signal, onOmission) {
  const vocabularyRows = [];
  while (true) {
    let rows;
    try {
      const { value: sparql, done } = await queries.next();
      if (done) break;
      rows = await selectRows(sparql, signal);
    } catch (error) {
      if (signal.aborted) throw error;
      onOmission(error.message);
      break;
    }
    if (rows[0]?.resource.type === "bnode") rows = mergeBlankNodeRows(rows);
    if (rows.length === MAX_ROWS) onOmission("too many texts match");
    const { own = [], vocabulary = [] } = Object.groupBy(rows, ({ resource }) =>
      isVocabularyIri(resource.value) ? "vocabulary" : "own",
    );
    vocabularyRows.push(...vocabulary);
    yield own;
  }
  yield vocabularyRows;
}

/** Merge the rows of `buildBlankNodeQuery` into one for each match, with the `title` and the `classRows` of its node. */
function mergeBlankNodeRows(rows) {
  const rowsByMatch = Map.groupBy(rows, row => rowKey(row, ["resource", "property", "excerpt"]));
  return [...rowsByMatch.values()].map(matchRows => ({
    ...matchRows[0],
    title: chooseLabel(matchRows.map(({ title }) => title)),
    classRows: matchRows.filter(({ type }) => type),
  }));
}

/** Return the matches with the IRIs of their `classes`. */
async function addClasses(matches, graphNames, signal) {
  const iris = matches.filter(({ classRows }) => !classRows).map(({ resource }) => resource.value);
  const rows = iris.length > 0 ? await selectRows(buildClassesQuery(iris, graphNames), signal) : [];
  return matches.map(match => {
    const classRows = match.classRows ?? rows.filter(({ resource }) => resource.value === match.resource.value);
    const classes = classRows.map(row => row.type.value).sort((a, b) => b.length - a.length || a.localeCompare(b));
    return { ...match, classes };
  });
}

function createRow(match, wordsPattern) {
  const { type, value } = match.resource;
  return el(
    "tr",
    {},
    type === "bnode" ? createBlankNodeCell(match, wordsPattern) : createResourceCell(match, wordsPattern),
    el("td", {}, ...renderClassBadges(match.classes.slice(0, MAX_CLASSES))),
    el("td", { class: "example muted" }, type === "bnode" ? "Blank node" : (abbreviateIri(value) ?? value)),
  );
}

/** Create the cell with the link to a resource, and with the matching text unless the link already shows that. */
function createResourceCell({ resource, property, label, excerpt }, wordsPattern) {
  const link = renderResourceLink(resource.value);
  const cell = el("td", {}, link);
  if (!property) return cell; // the IRI matches
  const match = renderMatch(property, excerpt ?? label, wordsPattern);
  if (excerpt) cell.append(match);
  else requestLabel(resource.value, shownLabel => shownLabel !== label.value && cell.append(match));
  return cell;
}

function createBlankNodeCell(match, wordsPattern) {
  const { title, property, excerpt } = match;
  const control = blankNodeButton(title, () => writeNodePattern(match));
  return el("td", {}, control, title !== excerpt.value && renderMatch(property, excerpt, wordsPattern));
}

/** Write the pattern that binds ?node to the blank node of a match, by its position among the nodes with that text. */
async function writeNodePattern(match) {
  const sparql = buildSimilarNodesQuery(match);
  const rows = await selectRows(`${sparql} LIMIT ${MAX_CANDIDATES}`);
  const position = rows.findIndex(({ node }) => node.value === match.resource.value);
  return `{ ${sparql} OFFSET ${Math.max(0, position)} LIMIT 1 }`;
}

const renderMatch = (property, text, wordsPattern) =>
  el(
    "p",
    { class: "search-match" },
    el("span", { title: property.value }, `${shortName(property.value)}: `),
    el("bdi", {}, ...highlightMatches(text.value, wordsPattern)),
  );

/** Cut a text around its first match, and return its parts, with each match as a `mark` element. */
function highlightMatches(text, wordsPattern) {
  const [firstMatch] = text.matchAll(wordsPattern);
  const matchStart = firstMatch?.index ?? 0;
  const matchEnd = matchStart + (firstMatch?.[0].length ?? 0);
  const start = Math.max(0, matchStart - CHARS_BEFORE_MATCH);
  const end = matchEnd + CHARS_AFTER_MATCH;
  // A cut can leave half of a surrogate pair.
  const excerpt = text.slice(start, end).replace(/\p{Surrogate}/gu, "");
  const parts = [start > 0 && "…"];
  let position = 0;
  for (const { 0: word, index } of excerpt.matchAll(wordsPattern)) {
    parts.push(excerpt.slice(position, index), el("mark", {}, word));
    position = index + word.length;
  }
  return [...parts, excerpt.slice(position), end < text.length && "…"];
}

/** Render a badge for each class of a resource. Classes with the same local name get their prefixes. */
export function renderClassBadges(iris) {
  const prefixes = findDistinguishingPrefixes(iris, true);
  return iris.map(iri =>
    el("span", { class: "badge class-badge" }, prefixes.has(iri) && `${prefixes.get(iri)}:`, renderResourceLink(iri)),
  );
}
