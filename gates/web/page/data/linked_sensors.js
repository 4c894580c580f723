// The present values of the sensors that are linked to a resource, such as a room. A sensor has a value and a unit.

import { selectRows } from "../api/broker.js";
import { RDF_TYPE } from "../rdf/query_writer.js";
import { QueryResults } from "../results/query_results.js";
import { ResultsDisplay } from "../results/results_display.js";
import { el } from "../ui/dom.js";
import { inAnyGraph } from "./dataset_statistics.js";

const MAX_NEIGHBORS_PER_LINK = 200;
const MAX_LINKS = 10;

/** Build the query for the sensors behind some results of `fetchLinks`. Return null if there are none. */
export async function findLinkedSensorsQuery(links, signal) {
  const linkPatterns = links
    .filter(
      ({ leadsToNodes, count, property }) => leadsToNodes && count <= MAX_NEIGHBORS_PER_LINK && property !== RDF_TYPE,
    )
    .slice(0, MAX_LINKS)
    .map(({ iri, property, isIncoming }) =>
      isIncoming ? `?sensor <${property}> <${iri}>` : `<${iri}> <${property}> ?sensor`,
    );
  const branches = [];
  for (const linkPattern of linkPatterns) {
    const buildPattern = (valueProperty, unitProperty) =>
      inAnyGraph(`${linkPattern} . ?sensor ${valueProperty} ?value ; ${unitProperty} ?unit`);
    const rows = await selectRows(
      `SELECT DISTINCT ?valueProperty ?unitProperty { ${buildPattern("?valueProperty", "?unitProperty")}
      FILTER(isNumeric(?value) && REGEX(STR(?valueProperty), "(value|reading)$", "i") && REGEX(STR(?unitProperty), "unit$", "i")) } LIMIT 3`,
      signal,
    );
    branches.push(
      ...rows.map(({ valueProperty, unitProperty }) =>
        buildPattern(`<${valueProperty.value}>`, `<${unitProperty.value}>`),
      ),
    );
  }
  return branches.length ? `SELECT DISTINCT ?sensor ?value ?unit { ${branches.sort().join(" UNION ")} }` : null;
}

/** Section with a live number for each sensor. */
export class LinkedSensors {
  constructor() {
    this.sparql = null;
    this.results = new QueryResults();
    this.display = new ResultsDisplay(this.results, "Sensors", { isCompact: true });
    this.display.setView("number");
    this.element = el(
      "section",
      { class: "card linked-sensors", hidden: true },
      el("h3", {}, "Sensors"),
      this.display.element,
    );
  }

  /** Subscribe to a result of `findLinkedSensorsQuery`. */
  show(sparql) {
    if (sparql === this.sparql) return;
    this.sparql = sparql;
    this.element.hidden = sparql === null;
    if (sparql) this.results.run(sparql, { isLive: true });
    else this.results.stop();
  }

  destroy() {
    this.results.stop();
    this.display.destroy();
  }
}
