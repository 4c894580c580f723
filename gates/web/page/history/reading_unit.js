// The unit of a history's tile. A history stores no units, but the latest readings of its keys have them.

import { selectRows } from "../api/broker.js";
import { inAnyGraph } from "../data/dataset_statistics.js";
import { findBase, findQuantityIndex } from "../devices/reading_vocabulary.js";
import { isValidIri } from "../rdf/prefixes.js";
import { termText } from "../rdf/term_view.js";
import { COUNTING_AGGREGATES } from "./aggregates.js";

const MAX_QUANTITIES = 20;
const MAX_NAMED_SENSORS = 200; // with more, the unit must be that of all sensors that have the quantity

/** Call `onUnit` with the unit that the keys of a HistoryResults share, or with "", whenever the keys have changed. */
export function watchUnit(results, onUnit) {
  let latestQuery = null;
  results.addEventListener("points", async () => {
    const sparql = buildUnitQuery(results.excerpt);
    if (sparql === latestQuery) return;
    latestQuery = sparql;
    const rows = sparql ? await selectRows(sparql).catch(() => []) : []; // the chart is of use without a unit too
    const units = new Set(rows.map(({ unit }) => termText(unit)));
    if (sparql === latestQuery && results.isLive) onUnit(units.size === 1 ? [...units][0] : "");
  });
}

/** Build the query for the units of the keys of an Excerpt or an Aggregation. Return null if it can have no unit. */
function buildUnitQuery({ history, keyRows, aggregate }) {
  const index = findQuantityIndex(history);
  if (index < 0 || COUNTING_AGGREGATES.includes(aggregate)) return null;
  const [quantities, sensors] = [index, index === 0 ? 1 : 0].map(position =>
    [...new Set(keyRows.map(row => row[history.key_columns[position]].value))].sort(),
  );
  if (quantities.length === 0 || quantities.length > MAX_QUANTITIES) return null;
  const base = findBase(quantities[0]);
  if (!quantities.every(iri => findBase(iri) === base) || ![...quantities, ...sensors].every(isValidIri)) return null;
  const writeValues = (variable, iris) => `VALUES ${variable} { ${iris.map(iri => `<${iri}>`).join(" ")} }`;
  const pattern = `${sensors.length <= MAX_NAMED_SENSORS ? writeValues("?sensor", sensors) : ""}
    ${writeValues("?property", quantities)} ?sensor <${base}reading> ?reading . ?reading <${base}property> ?property
    OPTIONAL { ?reading <${base}unit> ?unit }`;
  return `SELECT DISTINCT ?unit { ${inAnyGraph(pattern)} }`;
}
