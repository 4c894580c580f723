// The way from a property that links resources to the live graph of its links.

import { queryParameters } from "../query/query_route.js";
import { MAX_SORTED_ROWS, buildLinksQuery } from "../rdf/query_builder.js";
import { navigate } from "../ui/router.js";
import { ALL_GRAPHS, countMatches, locatePattern } from "./dataset_statistics.js";

/** Open a live query for a property's triples in the Graph view. `graph` is as in dataset_statistics.js. */
export async function openPropertyGraph(iri, graph = ALL_GRAPHS) {
  const pattern = `?subject <${iri}> ?value`;
  const location = await locatePattern(pattern, graph);
  const tripleCount = await countMatches(pattern, graph, MAX_SORTED_ROWS + 1);
  const sparql = buildLinksQuery(iri, tripleCount, location);
  navigate("query", queryParameters({ sparql, isLive: true, view: "graph" }));
}
