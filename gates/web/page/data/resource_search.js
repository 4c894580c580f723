// Search for resources by their IRI, label, local name or any other text, in all graphs.
//
// The queries run one after the other, so the labels, which are few, appear first. Further typing aborts the running
// query, which makes the broker cancel it.

import { selectRows } from "../api/broker.js";
import { filterInferredGraphs } from "../rdf/derived_graphs.js";
import { requestLabel } from "../rdf/labels.js";
import { abbreviateIri } from "../rdf/prefixes.js";
import { renderResourceLink, shortName } from "../rdf/term_view.js";
import { el, pluralize, statusLine } from "../ui/dom.js";
import { inAnyGraph } from "./dataset_statistics.js";
import { splitWords, writeTextPattern } from "./resource_search_patterns.js";
import {
  MAX_ROWS,
  buildIriQuery,
  buildLabelQuery,
  buildLiteralQuery,
  buildLocalNameQuery,
} from "./resource_search_queries.js";
import { isVocabularyIri } from "./vocabularies.js";

const TYPING_DELAY_MS = 250;
const MAX_TYPED_CHARS = 200; // the broker limits the length of a regular expression
const MAX_RESULTS = 50;
const MAX_CLASSES = 3;
const [CHARS_BEFORE_MATCH, CHARS_AFTER_MATCH] = [40, 80];

/** Search field (`input`) and its results (`element`). */
export class ResourceSearch {
  /** @param onToggle Called when `isActive` may have changed. */
  constructor(onToggle) {
    this.onToggle = onToggle;
    this.input = el("input", {
      type: "search",
      placeholder: "Search any text",
      "aria-label": "Search data",
      autocomplete: "off",
      maxlength: MAX_TYPED_CHARS,
      on: { input: () => this.handleInput() },
    });
    this.status = statusLine();
    this.body = el("tbody");
    this.table = el(
      "div",
      { class: "wide" },
      el(
        "table",
        { "aria-label": "Search results" },
        el(
          "thead",
          {},
          el("tr", {}, el("th", {}, "Resource"), el("th", {}, "Class"), el("th", { class: "example" }, "IRI")),
        ),
        this.body,
      ),
    );
    this.element = el("div", { class: "data-stack search-results", hidden: true }, this.status.element, this.table);
  }

  get isActive() {
    return this.input.value.trim() !== "";
  }

  clear() {
    this.input.value = "";
    this.handleInput();
  }

  handleInput() {
    clearTimeout(this.timer);
    this.controller?.abort();
    this.element.hidden = !this.isActive;
    this.table.hidden = true;
    this.status.show("Searching…");
    if (this.isActive) this.timer = setTimeout(() => this.search(this.input.value.trim()), TYPING_DELAY_MS);
    this.onToggle();
  }

  async search(text) {
    const { signal } = (this.controller = new AbortController());
    const iris = new Set();
    const omissions = new Set();
    const wordsPattern = new RegExp(splitWords(text).map(writeTextPattern).join("|"), "gu");
    this.body.replaceChildren();
    try {
      for await (const matches of findMatches(text, signal, reason => omissions.add(reason))) {
        const newMatches = matches.filter(
          ({ resource }) => iris.size < MAX_RESULTS && !iris.has(resource.value) && iris.add(resource.value),
        );
        if (newMatches.length) this.body.append(...(await createRows(newMatches, wordsPattern, signal)));
        this.table.hidden = iris.size === 0;
        if (iris.size === MAX_RESULTS)
          return void this.status.show(`The first ${MAX_RESULTS} results. Type more to narrow the search.`);
        if (iris.size > 0) this.status.show(`${pluralize(iris.size, "result")} so far. Searching…`);
      }
      const count = pluralize(iris.size, "result");
      if (omissions.size > 0)
        this.status.show(`${count}. The search was cut short: ${[...omissions].join("; ")}`, true);
      else if (iris.size > 0) this.status.show(count);
      else this.status.show(`No label, name or other text contains “${text}”. Try fewer or shorter words.`);
    } catch (error) {
      if (!signal.aborted) this.status.show(error.message, true);
    }
  }
}

/**
 * Yield lists of the rows that match a text. The terms of ontologies come last.
 *
 * @param onOmission Called with the reason if matches may be missing, for example because a query has timed out.
 */
async function* findMatches(text, signal, onOmission) {
  const vocabularyRows = [];
  for (const buildQuery of [buildIriQuery, buildLabelQuery, buildLocalNameQuery, buildLiteralQuery]) {
    const sparql = buildQuery(text);
    if (sparql === null) continue;
    let rows;
    try {
      rows = await selectRows(sparql, signal);
    } catch (error) {
      if (signal.aborted) throw error;
      onOmission(error.message);
      break;
    }
    if (rows.length === MAX_ROWS) onOmission("too many texts match");
    const { own = [], vocabulary = [] } = Object.groupBy(rows, ({ resource }) =>
      isVocabularyIri(resource.value) ? "vocabulary" : "own",
    );
    vocabularyRows.push(...vocabulary);
    yield own;
  }
  yield vocabularyRows;
}

async function createRows(matches, wordsPattern, signal) {
  const rows = await selectRows(
    `SELECT DISTINCT ?resource ?type { VALUES ?resource { ${matches.map(({ resource }) => `<${resource.value}>`).join(" ")} }
    ${inAnyGraph("?resource a ?type")} FILTER(isIRI(?type))
    FILTER NOT EXISTS { GRAPH ?inferred { ?resource a ?type } ${filterInferredGraphs("?inferred")} } } ORDER BY DESC(STRLEN(STR(?type))) ?type`,
    signal,
  );
  return matches.map(match => {
    const iri = match.resource.value;
    const classes = rows.filter(({ resource }) => resource.value === iri).slice(0, MAX_CLASSES);
    return el(
      "tr",
      {},
      createResourceCell(match, wordsPattern),
      el("td", {}, ...classes.map(({ type }) => classBadge(type.value))),
      el("td", { class: "example muted" }, abbreviateIri(iri) ?? iri),
    );
  });
}

/** Create the cell with the link to a resource, and with the matching text unless the link already shows that. */
function createResourceCell({ resource, property, label, excerpt }, wordsPattern) {
  const link = renderResourceLink(resource.value);
  const cell = el("td", {}, link);
  if (!property) return cell; // the IRI matches
  const match = el(
    "p",
    { class: "search-match" },
    el("span", { title: property.value }, `${shortName(property.value)}: `),
    el("bdi", {}, ...highlightMatches((excerpt ?? label).value, wordsPattern)),
  );
  if (excerpt) cell.append(match);
  else requestLabel(resource.value, shownLabel => shownLabel !== label.value && cell.append(match));
  return cell;
}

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

export const classBadge = iri => el("span", { class: "badge class-badge" }, renderResourceLink(iri));
