// The queries of a resource's page. The broker evaluates all that the page itself subscribes to incrementally: none has
// LIMIT without ORDER BY.
//
// A link is { iri, property, isIncoming, count, leadsToNodes, inDefaultGraph, inNamedGraphs }: the triples with one property that have
// the resource `iri` as their subject, or as their object. series_discovery.js describes series.

import { selectRows } from "../api/broker.js";
import { nameInferredGraph } from "../rdf/derived_graphs.js";
import { orderClause } from "../rdf/query_builder.js";
import { QueryWriter, inGraphsOf } from "../rdf/query_writer.js";
import { XSD } from "../rdf/terms.js";
import { inAnyGraph } from "./dataset_statistics.js";

export const MAX_POINTS = 5000;
const RDF_VALUE = "http://www.w3.org/1999/02/22-rdf-syntax-ns#value";

/** Fetch the incoming or outgoing links of a resource, the most used first. */
export async function fetchLinks(iri, isIncoming, signal) {
  const rows = await selectRows(
    `SELECT ?property (COUNT(*) AS ?count) (SUM(IF(BOUND(?graph), 1, 0)) AS ?named)
    (SUM(IF(BOUND(?value) && isLiteral(?value), 0, 1)) AS ?nodes)
    { ${inAnyGraph(triplePattern(iri, isIncoming))} } GROUP BY ?property ORDER BY DESC(?count) ?property`,
    signal,
  );
  return rows
    .filter(({ property }) => property)
    .map(({ property, count, named, nodes }) => ({
      iri,
      property: property.value,
      isIncoming,
      count: Number(count.value),
      leadsToNodes: nodes.value !== "0",
      inDefaultGraph: count.value !== named.value,
      inNamedGraphs: named.value !== "0",
    }));
}

const triplePattern = (iri, isIncoming) => (isIncoming ? `?subject ?property <${iri}>` : `<${iri}> ?property ?value`);

/** Build the query for a resource's properties or references, without those of some links. */
export function buildTriplesQuery(iri, isIncoming, omittedLinks, showsGraph) {
  const filters = omitLinks(omittedLinks);
  return `SELECT ${isIncoming ? "?subject ?property" : "?property ?value"}${showsGraph ? " ?graph" : ""}
    { ${inAnyGraph(triplePattern(iri, isIncoming))} ${filters} }`;
}

/**
 * Build the query for those rows of `buildTriplesQuery` that are only inferred. ?graph is their inferred graph.
 *
 * @param graphs The IRIs of the named graphs that the rows are in.
 */
export function buildInferredTriplesQuery(iri, isIncoming, omittedLinks, graphs) {
  const dataset = [null, ...graphs].map(graph => `FROM NAMED <${nameInferredGraph(graph)}>`).join(" ");
  return `SELECT * ${dataset} { GRAPH ?graph { ${triplePattern(iri, isIncoming)} } ${omitLinks(omittedLinks)} }`;
}

/**
 * Build the query for what the nodes at the end of a resource's links contain, as ?link ?node ?property ?value.
 *
 * That is the rdf:value of each IRI, and with `hasBlankNodes` all triples of each blank node. The pattern for those has
 * no constant, so the broker has to consider it for every update.
 */
export function buildNestedTriplesQuery(iri, hasBlankNodes, omittedLinks) {
  const branches = [`{ <${iri}> ?link ?node . ?node <${RDF_VALUE}> ?value BIND(<${RDF_VALUE}> AS ?property) }`];
  if (hasBlankNodes) branches.push(`{ <${iri}> ?link ?node FILTER(isBlank(?node)) ?node ?property ?value }`);
  return `SELECT DISTINCT ?link ?node ?property ?value {
    ${inAnyGraph(branches.join(" UNION "))} ${omitLinks(omittedLinks, "?link")}
  }`;
}

const omitLinks = (links, variable = "?property") =>
  links
    .map(({ property }) => `FILTER(${variable} != <${property}>)`)
    .sort()
    .join(" ");

/** Build the query for the other ends of a link. */
export function buildLinkQuery(title, link) {
  const writer = new QueryWriter();
  return writer.select(title, ["?resource"], inGraphsOf(link, [linkPattern(writer, link, "?resource")]), [
    orderClause("?resource", link.count),
    `LIMIT ${MAX_POINTS}`,
  ]);
}

export function linkPattern(writer, { iri, property, isIncoming }, variable = "?reading") {
  const terms = [writer.iri(iri), writer.iri(property), variable];
  return `${(isIncoming ? terms.reverse() : terms).join(" ")} .`;
}

export const pathPattern = (writer, path, object) =>
  `?reading ${path.map(iri => writer.iri(iri)).join("/")} ${object} .`;

/** Write the pattern that binds a variable to a reading's term for a dimension of its series. */
export const dimensionPattern = (writer, { path, ignoresBlank }, variable) =>
  pathPattern(writer, path, variable) + (ignoresBlank ? ` FILTER(!isBlank(${variable}))` : "");

/**
 * Build the query for the latest readings of a series, with the variables ?time, ?value and perhaps ?unit.
 *
 * @param options `duration` is an xsd:duration before now. `bucket` is { length, suffix }: readings whose times have the
 *   same first `length` characters are averaged, and `suffix` completes those characters to a time. With
 *   `isSpan`, the query has only the ?first and the ?last time.
 */
export function buildSeriesQuery(
  title,
  { link, valuePath, timePath, absentPaths, dimensions, unit, hasDates },
  { limit = MAX_POINTS, duration, bucket, isSpan } = {},
) {
  const writer = new QueryWriter();
  const xsd = name => writer.iri(XSD + name);
  const [time, value] = bucket ? ["?readingTime", "?readingValue"] : ["?time", "?value"];
  const patterns = [
    ...inGraphsOf(link, [
      linkPattern(writer, link),
      pathPattern(writer, timePath, time),
      pathPattern(writer, valuePath, value),
      ...absentPaths.map(path => `FILTER NOT EXISTS { ${pathPattern(writer, path, "?any")} }`),
      // As a constant in the pattern, a dimension could make the store start from the readings of all sensors.
      ...dimensions.map(dimension =>
        dimension.term
          ? `FILTER EXISTS { ${pathPattern(writer, dimension.path, writer.term(dimension.term))} }`
          : `FILTER NOT EXISTS { ${dimensionPattern(writer, dimension, "?any")} }`,
      ),
    ]),
    `FILTER(${limit === 1 ? "isLiteral" : "isNumeric"}(${value}))`, // a chart needs numbers
    duration &&
      `FILTER(${hasDates ? `${xsd("dateTime")}(${time})` : time} > NOW() - "${duration}"^^${xsd("duration")})`,
    bucket &&
      `BIND(${xsd("dateTime")}(CONCAT(SUBSTR(STR(${time}), 1, ${bucket.length}), "${bucket.suffix}", TZ(${time}))) AS ?time)`,
  ];
  if (isSpan) return writer.select(title, ["(MIN(?time) AS ?first) (MAX(?time) AS ?last)"], patterns);
  return writer.select(
    title,
    ["?time", bucket ? `(AVG(${value}) AS ?value)` : value, unit && `(${writer.term(unit)} AS ?unit)`],
    patterns,
    [bucket && "GROUP BY ?time", "ORDER BY DESC(?time)", `LIMIT ${limit}`],
  );
}

/** Build the query for the value of one of a resource's own properties. */
export function buildValueQuery(title, iri, property, unit) {
  const writer = new QueryWriter();
  const patterns = [inAnyGraph(`${writer.iri(iri)} ${writer.iri(property)} ?value`)];
  if (unit) patterns.push(`BIND(${writer.term(unit)} AS ?unit)`);
  return writer.select(title, unit ? ["?value", "?unit"] : ["?value"], patterns, []);
}

/** Build the query for the latest reading of a series. It is a subquery, so that an added filter tests only that reading. */
export function buildLatestReadingQuery(title, series) {
  return buildSeriesQuery(title, series, { limit: 1 }).replace(
    /^SELECT .*/ms,
    select => `SELECT * WHERE { {\n${select}\n} }`,
  );
}
