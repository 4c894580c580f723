// The page of one resource: its properties, the triples that refer to it, and a diagram. All three update live.

import { throttle } from "../ui/batching.js";
import { el } from "../ui/dom.js";
import { requestLabel } from "../rdf/labels.js";
import { Neighborhood } from "./neighborhood.js";
import { abbreviateIri } from "../rdf/prefixes.js";
import { QueryResults } from "../results/query_results.js";
import { createProblemNotice } from "../results/results_status.js";
import { ResultsView } from "../results/results_view.js";
import { routeHref } from "../ui/router.js";

const MAX_INCOMING_TRIPLES = 500; // a class can have millions of instances

const inAnyGraph = pattern => `{ ${pattern} } UNION { GRAPH ?graph { ${pattern} } }`;

/** Live view of the triples that have one IRI as their subject or object. */
export class ResourceView {
  constructor() {
    this.iri = null;
    this.heading = el("h2", { tabindex: -1 });
    this.fullIri = el("code", { class: "muted" });
    const diagram = new Neighborhood();
    const drawDiagram = throttle(() => diagram.show(this.iri, this.outgoing.bag.currentRows(), this.incoming.bag.currentRows()), 300);
    this.outgoing = new QueryResults();
    this.incoming = new QueryResults();
    for (const results of [this.outgoing, this.incoming]) results.addEventListener("rows", drawDiagram);
    this.element = el("article", { hidden: true },
      el("p", {}, el("a", { href: routeHref("data") }, "All data")), this.heading, el("p", {}, this.fullIri), diagram.element,
      ...[[this.outgoing, "Outgoing triples"], [this.incoming, "Incoming triples"]].flatMap(([results, title]) => [
        el("h3", {}, title), createProblemNotice(results), new ResultsView(results, title).element]));
  }

  /** Show a resource, or hide the view if `iri` is null. */
  show(iri) {
    this.element.hidden = iri === null;
    if (iri === this.iri) return;
    this.iri = iri;
    this.outgoing.stop();
    this.incoming.stop();
    if (iri === null) return;
    const name = abbreviateIri(iri) ?? iri;
    this.heading.textContent = name;
    this.fullIri.textContent = iri;
    requestLabel(iri, label => {
      if (this.iri === iri && !name.endsWith(`:${label}`)) this.heading.textContent = `${label} (${name})`;
    });
    if (/[<>"{}|^`\\\x00-\x20]/.test(iri)) {
      this.fullIri.textContent = "This is not an IRI.";
      return;
    }
    this.outgoing.run(`SELECT ?property ?value ?graph { ${inAnyGraph(`<${iri}> ?property ?value`)} }`, { isLive: true });
    this.incoming.run(
      `SELECT ?subject ?property ?graph { ${inAnyGraph(`?subject ?property <${iri}>`)} } LIMIT ${MAX_INCOMING_TRIPLES}`, { isLive: true });
    this.heading.focus();
  }
}
