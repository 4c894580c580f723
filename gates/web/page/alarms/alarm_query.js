// The queries for the alarms in all graphs that the client may read. The broker evaluates them incrementally.

export const MAX_CLEARED_ALARMS = 500;

// A rule's tw:storedIn names the graph of its alarms. They must not appear again from a copy of that graph, or from
// the default graph if sparql.union_default_graph is set.
const HOME = "OPTIONAL { ?rule tw:storedIn ?home }";
const inOwnGraph = pattern => `{ GRAPH ?graph { ${pattern} ${HOME} } } UNION { ${pattern} ${HOME} }
    FILTER(!BOUND(?home) || sameTerm(?home, COALESCE(?graph, tw:defaultGraph)))`;

const DETAILS = `?alarm tw:rule ?rule ; tw:about ?about ; tw:since ?since
      OPTIONAL { ?alarm tw:value ?value } OPTIONAL { ?alarm tw:seenAt ?seenAt } OPTIONAL { ?alarm tw:seenBy ?seenBy }`;

/** All open alarms, newest first, and then the most recently cleared ones. */
export const ALARMS_QUERY = `PREFIX tw: <urn:triplewire:>
SELECT ?alarm ?graph ?about ?state ?rule ?since ?value ?clearedAt ?seenAt ?seenBy {
  {
    ${inOwnGraph(`?about tw:openAlarm ?alarm . ${DETAILS}`)}
    BIND("Open" AS ?state)
  } UNION {
    { SELECT DISTINCT ?alarm ?clearedAt {
      { ?alarm tw:clearedAt ?clearedAt } UNION { GRAPH ?anyGraph { ?alarm tw:clearedAt ?clearedAt } }
    } ORDER BY DESC(?clearedAt) ?alarm LIMIT ${MAX_CLEARED_ALARMS} }
    ${inOwnGraph(DETAILS)}
    BIND("Cleared" AS ?state)
  }
} ORDER BY DESC(?state) DESC(?clearedAt) DESC(?since) ?alarm`;

/** Build the query for the open alarms about one resource, newest first. `iri` must be a valid IRI. */
export const buildOpenAlarmsQuery = iri => `PREFIX tw: <urn:triplewire:>
SELECT ?alarm ?rule ?since ?seenAt {
  ${inOwnGraph(`<${iri}> tw:openAlarm ?alarm . ${DETAILS}`)}
} ORDER BY DESC(?since) ?alarm`;

export const isOpen = row => row.state.value === "Open";
