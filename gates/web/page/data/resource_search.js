// Search for resources by their label or local name, in all graphs.

import { selectRows } from "../api/broker.js";
import { DASHBOARDS_GRAPH, filterInferredGraphs } from "../rdf/derived_graphs.js";
import { LABEL_PATTERN } from "../rdf/labels.js";
import { abbreviateIri, isValidIri, knownPrefixes } from "../rdf/prefixes.js";
import { renderResourceLink } from "../rdf/term_view.js";
import { el, pluralize, statusLine } from "../ui/dom.js";
import { inAnyGraph } from "./dataset_statistics.js";
import { isVocabularyIri, writeVocabularyTest } from "./vocabularies.js";

const TYPING_DELAY_MS = 250;
const MAX_RESULTS = 50;
const MAX_CANDIDATES = 5000; // the search stops after this many matches, and ranks those
const MAX_CLASSES = 3;

/** Search field (`input`) and its results (`element`). */
export class ResourceSearch {
  /** @param onToggle Called when `isActive` may have changed. */
  constructor(onToggle) {
    this.onToggle = onToggle;
    this.input = el("input", {
      type: "search",
      placeholder: "Search by name",
      "aria-label": "Search data",
      autocomplete: "off",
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
    this.body.replaceChildren();
    try {
      for await (const matches of findMatches(text, signal)) {
        const newIris = matches.filter(iri => iris.size < MAX_RESULTS && !iris.has(iri) && iris.add(iri));
        if (newIris.length) this.body.append(...(await createRows(newIris, signal)));
        this.table.hidden = iris.size === 0;
        if (iris.size === MAX_RESULTS)
          return void this.status.show(`The first ${MAX_RESULTS} results. Type more to narrow the search.`);
      }
      this.status.show(
        iris.size ? pluralize(iris.size, "result") : `No label or name contains “${text}”. Try fewer or shorter words.`,
      );
    } catch (error) {
      if (!signal.aborted) this.status.show(error.message, true);
    }
  }
}

/** Yield lists of the IRIs that match a text. The terms of ontologies come last. */
async function* findMatches(text, signal) {
  const vocabularyIris = [];
  for (const sparql of buildSearchQueries(text)) {
    const iris = (await selectRows(sparql, signal)).map(({ resource }) => resource.value);
    vocabularyIris.push(...iris.filter(isVocabularyIri));
    yield iris.filter(iri => !isVocabularyIri(iri));
  }
  yield vocabularyIris;
}

/** Build the query for the resources with a label that contains each word of a text, as ?resource and ?label. */
export const buildLabelQuery = (text, condition = "true") =>
  buildRankedQuery(
    `${LABEL_PATTERN} FILTER((!BOUND(?graph) || ?graph != <${DASHBOARDS_GRAPH}>) && ${condition})`,
    text,
  );

/** Build the query for the matches of a pattern whose ?label contains each word of a text, the shortest first. */
function buildRankedQuery(pattern, text) {
  const containsWords = text
    .toLowerCase()
    .split(/\s+/)
    .map(word => `CONTAINS(LCASE(STR(?label)), ${JSON.stringify(word)})`)
    .join(" && ");
  return `SELECT ?resource ?label {
    { SELECT DISTINCT ?resource ?label { ${pattern} FILTER(isIRI(?resource) && ${containsWords}) } LIMIT ${MAX_CANDIDATES} }
  } ORDER BY ${writeVocabularyTest("?resource")} STRLEN(STR(?label)) ?label LIMIT ${4 * MAX_RESULTS}`;
}

/** Build the queries for a whole IRI or prefixed name, for labels, and for local names, which is the slowest. */
function buildSearchQueries(text) {
  const iri = text.replace(/^([\w.-]+):/, (scheme, prefix) => knownPrefixes().get(prefix) ?? scheme);
  return [
    isValidIri(iri) &&
      URL.canParse(iri) &&
      `SELECT (<${iri}> AS ?resource) { ${inAnyGraph(`{ <${iri}> ?p ?o } UNION { ?s ?p <${iri}> }`)} } LIMIT 1`,
    buildLabelQuery(text),
    buildRankedQuery(
      `{ SELECT DISTINCT ?resource { ${inAnyGraph("{ ?resource ?p ?o } UNION { ?s ?p ?resource }")} } }
      BIND(REPLACE(STR(?resource), "^.*[#/:](.)", "$1") AS ?label)`,
      text,
    ),
  ].filter(Boolean);
}

async function createRows(iris, signal) {
  const rows = await selectRows(
    `SELECT DISTINCT ?resource ?type { VALUES ?resource { ${iris.map(iri => `<${iri}>`).join(" ")} }
    ${inAnyGraph("?resource a ?type")} FILTER(isIRI(?type))
    FILTER NOT EXISTS { GRAPH ?inferred { ?resource a ?type } ${filterInferredGraphs("?inferred")} } } ORDER BY DESC(STRLEN(STR(?type))) ?type`,
    signal,
  );
  return iris.map(iri => {
    const classes = rows.filter(({ resource }) => resource.value === iri).slice(0, MAX_CLASSES);
    return el(
      "tr",
      {},
      el("td", {}, renderResourceLink(iri)),
      el("td", {}, ...classes.map(({ type }) => classBadge(type.value))),
      el("td", { class: "example muted" }, abbreviateIri(iri) ?? iri),
    );
  });
}

export const classBadge = iri => el("span", { class: "badge class-badge" }, renderResourceLink(iri));
