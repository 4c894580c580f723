// The live table of a resource's properties or references.

import { shortName, termText } from "../rdf/term_view.js";
import { QueryResults } from "../results/query_results.js";
import { ResultsDisplay } from "../results/results_display.js";
import { el } from "../ui/dom.js";
import { routeHref } from "../ui/router.js";
import { buildLinkQuery, buildTriplesQuery } from "./resource_queries.js";

// A property with more triples gets a link to its own query, so that a room's observations do not bury its sensors.
const MAX_TRIPLES_PER_PROPERTY = 200;

/** Section with the triples that have a resource as their subject, or as their object. */
export class ResourceTriples {
  constructor(iri, title, isIncoming) {
    Object.assign(this, { iri, isIncoming });
    this.results = new QueryResults();
    this.placeholder = el("span");
    this.noun = title.toLowerCase();
    this.display = new ResultsDisplay(this.results, title, { placeholder: this.placeholder });
    this.results.addEventListener("reset", () =>
      this.results.bag.sortBy(this.results.bag.order.map(([name]) => [name, false, true])),
    );
    this.omitted = el("div");
    this.element = el(
      "section",
      { class: "resource-triples" },
      el("h3", {}, title),
      el("div", { class: "wide" }, this.omitted, this.display.element),
    );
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
    this.results.run(sparql, { isLive: true });
    this.placeholder.textContent = `No ${largeLinks.length ? "other " : ""}${this.noun}`;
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

  destroy() {
    this.results.stop();
    this.display.destroy();
  }
}
