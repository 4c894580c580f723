// The contents of the nodes in a resource's table of properties: all triples of a blank node, which has no page of its
// own, and the rdf:value of any other node.

import { selectRows } from "../api/broker.js";
import { ConnectionError } from "../api/connection_error.js";
import { renderExactTerm, renderTerm } from "../rdf/term_view.js";
import { rowKey, serializeTerm } from "../rdf/terms.js";
import { sortByAllColumns } from "../results/column_sort.js";
import { QueryResults } from "../results/query_results.js";
import { el } from "../ui/dom.js";
import { buildNestedTriplesQuery } from "./resource_queries.js";

const MAX_TRIPLES = 2000; // with more, the table shows only the nodes
const MAX_TRIPLES_PER_NODE = 20;
const MAX_TEXT_CHARACTERS = 1000;
const VARIABLES = ["property", "value"];

// A remote store can label blank nodes anew in each result, so a label alone could be that of another property's node.
const nodeKey = (link, node) => `${link.value} ${serializeTerm(node)}`;

/** Live lists of triples for the cells of a resource's values. */
export class NestedTriples {
  /** @param onChange Called when the cells have to be decorated again. */
  constructor(iri, onChange) {
    this.iri = iri;
    this.rowsByNode = new Map();
    this.contentsByList = new WeakMap();
    this.results = new QueryResults();
    this.results.addEventListener("rows", () => {
      this.rowsByNode = Map.groupBy(this.results.rows(), ({ link, node }) => nodeKey(link, node));
      onChange();
    });
  }

  /** Subscribe to the contents of the values in some rows of { property, value }. The rows lack `omittedLinks`. */
  async subscribe(rows, omittedLinks) {
    const hasBlankNodes = rows.some(({ value }) => value.type === "bnode");
    const sparql = buildNestedTriplesQuery(this.iri, hasBlankNodes, omittedLinks);
    if (sparql === this.sparql) return;
    this.sparql = sparql;
    this.controller?.abort();
    const { signal } = (this.controller = new AbortController());
    // A LIMIT in the subscription itself would need ORDER BY, which makes its start many times as expensive.
    const countQuery = `SELECT (COUNT(*) AS ?count) { ${sparql} LIMIT ${MAX_TRIPLES + 1} }`;
    try {
      const [{ count }] = await selectRows(countQuery, signal);
      if (!signal.aborted && Number(count.value) <= MAX_TRIPLES) this.results.run(sparql, { isLive: true });
    } catch (error) {
      if (error instanceof ConnectionError && !signal.aborted) this.sparql = null; // retry with the next rows
    }
  }

  /** Add the list of the triples of a row's value to its cell, or update that list. */
  decorate(cell, { property, value }, showsExactTerms) {
    const rows = this.rowsByNode.get(nodeKey(property, value)) ?? [];
    const contents = rows.map(row => rowKey(row, VARIABLES)).join();
    const oldList = cell.querySelector(".nested-triples");
    if (contents === (this.contentsByList.get(oldList) ?? "")) return;
    oldList?.remove();
    if (rows.length === 0) return;
    const list = renderList(sortByAllColumns(VARIABLES, rows), showsExactTerms ? renderExactTerm : renderTerm);
    list.classList.toggle("of-blank-node", value.type === "bnode");
    this.contentsByList.set(list, contents);
    cell.append(list);
  }

  destroy() {
    this.controller?.abort();
    this.results.stop();
  }
}

function renderList(rows, render) {
  const items = rows
    .slice(0, MAX_TRIPLES_PER_NODE)
    .map(({ property, value }) =>
      el("li", {}, el("div", {}, render(property)), el("div", {}, render(value, MAX_TEXT_CHARACTERS))),
    );
  if (rows.length > items.length) items.push(el("li", { class: "muted" }, `and ${rows.length - items.length} more`));
  return el("ul", { class: "nested-triples" }, ...items);
}
