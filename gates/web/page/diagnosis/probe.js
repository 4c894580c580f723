// The queries with which a diagnosis examines the data. They are ordinary queries, so the user's rights and limits apply.

import { selectRows } from "../api/broker.js";

export const MAX_COUNT = 10_000;
export const RDF_TYPE = "<http://www.w3.org/1999/02/22-rdf-syntax-ns#type>";
const QUERY_TIMEOUT_MS = 5_000;
const TOTAL_TIMEOUT_MS = 30_000;

export const inAnyGraph = pattern => `{ ${pattern} } UNION { GRAPH ?_graph { ${pattern} } }`;
export const termTexts = step => step.terms.map(term => term.text);
export const isIri = text => /^<[^<>]*>$/.test(text);

/** Put a pattern, by default a step's own triple, into the graph that the step reads. */
export const inGraphOf = (step, pattern = termTexts(step).join(" ")) =>
  `${step.graph ? `GRAPH ${step.graph.text} ` : ""}{ ${pattern} }`;

/** Runner of queries about the parts of one query. One that fails or takes too long returns null, and sets `problem`. */
export class Probe {
  /** @param outline The response of /explain/patterns for `sparql`. */
  constructor(sparql, outline, signal) {
    this.sparql = sparql;
    this.outline = outline;
    this.signal = AbortSignal.any([signal, AbortSignal.timeout(TOTAL_TIMEOUT_MS)]);
    this.problem = "";
  }

  /** Return the rows of a pattern. Pass "" as `dataset` to ignore the query's FROM clauses. */
  async select(columns, pattern, limit, dataset = this.outline.dataset) {
    const signal = AbortSignal.any([this.signal, AbortSignal.timeout(QUERY_TIMEOUT_MS)]);
    try {
      return await selectRows(
        `${this.outline.base} SELECT ${columns} ${dataset} { ${pattern} } LIMIT ${limit}`,
        signal,
      );
    } catch (error) {
      this.problem = signal.aborted ? "they took too long" : error.message;
      return null;
    }
  }

  /** Count the matches of a pattern, and stop above MAX_COUNT. */
  async count(pattern) {
    const rows = await this.select(
      "(COUNT(*) AS ?_count)",
      `SELECT (1 AS ?_one) { ${pattern} } LIMIT ${MAX_COUNT + 1}`,
      1,
    );
    return rows && Number(rows[0]?._count.value ?? 0);
  }

  async matches(pattern, dataset) {
    const rows = await this.select("(1 AS ?_one)", pattern, 1, dataset);
    return rows && rows.length > 0;
  }

  /** Return the distinct values of a variable in a pattern. */
  async values(name, pattern, limit, dataset) {
    const rows = await this.select(`DISTINCT ?${name}`, `{ ${pattern} } FILTER(BOUND(?${name}))`, limit, dataset);
    return rows && rows.map(row => row[name]);
  }
}
