// An alarm has no label, and its IRI ends in a UUID. So the page names it by its rule and its start.

import { selectRows } from "../api/broker.js";
import { formatDateTime } from "../ui/format.js";
import { splitIri } from "./prefixes.js";
import { termToTimestamp } from "./terms.js";

const ALARM_IRI = /^urn:triplewire:alarms:.+[\da-f-]{36}$/;
const PATTERN = "?alarm <urn:triplewire:rule> ?rule ; <urn:triplewire:since> ?since";

/** Return a Map with a label for each alarm among some valid IRIs. */
export async function fetchAlarmLabels(iris) {
  const alarms = iris.filter(iri => ALARM_IRI.test(iri)).map(iri => `<${iri}>`);
  if (alarms.length === 0) return new Map();
  const rows = await selectRows(
    `SELECT * { VALUES ?alarm { ${alarms.join(" ")} } { ${PATTERN} } UNION { GRAPH ?graph { ${PATTERN} } } }`,
  );
  const formatLabel = ({ rule, since }) => `${splitIri(rule.value)[1]} at ${formatDateTime(termToTimestamp(since))}`;
  return new Map(rows.map(row => [row.alarm.value, formatLabel(row)]));
}
