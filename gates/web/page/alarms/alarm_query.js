// The queries for the alarms in all graphs that the client may read. The broker evaluates them incrementally.

export const MAX_CLEARED_ALARMS = 500;

// A rule's tw:storedIn names the graph of its alarms. They must not appear again from a copy of that graph, or from
// the default graph if sparql.union_default_graph is set.
const HOME = "OPTIONAL { ?rule tw:storedIn ?home }";
const inOwnGraph = pattern => `{ GRAPH ?graph { ${pattern} ${HOME} } } UNION { ${pattern} ${HOME} }
    FILTER(!BOUND(?home) || sameTerm(?home, COALESCE(?graph, tw:defaultGraph)))`;

const DETAILS = `?alarm tw:rule ?rule ; tw:about ?about ; tw:since ?since
      OPTIONAL { ?alarm tw:value ?value } OPTIONAL { ?alarm tw:seenAt ?seenAt } OPTIONAL { ?alarm tw:seenBy ?seenBy }
      OPTIONAL { ?alarm tw:unit ?unit } OPTIONAL { ?alarm tw:endedAt ?endedAt }
      OPTIONAL { ?alarm tw:missingSince ?missingSince } OPTIONAL { ?alarm tw:late ?late }`;

/** The alarms whose sensor is missing, the other open ones, and the most recently cleared ones, each newest first. */
export const ALARMS_QUERY = `PREFIX tw: <urn:triplewire:>
SELECT ?alarm ?graph ?about ?state ?rule ?since ?value ?unit ?missingSince ?endedAt ?clearedAt ?seenAt ?seenBy ?late {
  {
    ${inOwnGraph(`?about tw:openAlarm ?alarm . ${DETAILS}`)}
    BIND(IF(BOUND(?missingSince), "Sensor missing", "Open") AS ?state)
  } UNION {
    { SELECT DISTINCT ?alarm ?clearedAt {
      { ?alarm tw:clearedAt ?clearedAt } UNION { GRAPH ?anyGraph { ?alarm tw:clearedAt ?clearedAt } }
    } ORDER BY DESC(?clearedAt) ?alarm LIMIT ${MAX_CLEARED_ALARMS} }
    ${inOwnGraph(DETAILS)}
    BIND("Cleared" AS ?state)
  }
} ORDER BY DESC(?state) DESC(?clearedAt) DESC(?since) ?about ?alarm`;

/** Build the query for the open alarms about one resource, newest first. `iri` must be a valid IRI. */
export const buildOpenAlarmsQuery = iri => `PREFIX tw: <urn:triplewire:>
SELECT ?alarm ?rule ?since ?value ?unit ?seenAt ?missingSince {
  ${inOwnGraph(`<${iri}> tw:openAlarm ?alarm . ${DETAILS}`)}
} ORDER BY DESC(?since) ?alarm`;

/** The open alarms about all resources, in no order. */
export const OPEN_ALARMS_QUERY = `PREFIX tw: <urn:triplewire:>
SELECT ?about ?alarm ?rule ?since {
  ${inOwnGraph("?about tw:openAlarm ?alarm . ?alarm tw:rule ?rule ; tw:since ?since")}
}`;

export const OPEN_COUNT_QUERY = `PREFIX tw: <urn:triplewire:>
SELECT (COUNT(*) AS ?count) { ${inOwnGraph("?about tw:openAlarm ?alarm . ?alarm tw:rule ?rule")} }`;

export const isOpen = row => !row.clearedAt;
export const isMissing = row => isOpen(row) && Boolean(row.missingSince);
