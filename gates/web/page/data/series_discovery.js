// Discovery of a resource's time series. A reading is the resource's only if a link of one of the vocabularies below says
// so. The shape of a node is no proof, because a neighboring sensor or an invoice also has a time and a number.
//
// The readings of one link that agree in their *dimensions* are a series:
//
//   { key, link, timePath, valuePath, absentPaths, dimensions: [{ role, path, term, ignoresBlank }], quantity, unit,
//     hasDates, count, hasNumbers }
//
// The role of a dimension is "quantity", "unit", "procedure", "feature" or "sensor". Its `term` can be undefined.
// A reading with one of the `absentPaths` belongs to another series, whose path to the time or the value is preferred.

import { INPUT_READING_LINK, findBase } from "../devices/reading_vocabulary.js";
import { QueryWriter, inGraphsOf } from "../rdf/query_writer.js";
import { termText } from "../rdf/term_view.js";
import { plainValue, serializeTerm } from "../rdf/terms.js";
import { inAnyGraph } from "./dataset_statistics.js";
import { dimensionPattern, linkPattern, pathPattern } from "./resource_queries.js";

export const MAX_SERIES = 50;
const MAX_LINKS = 30;
const SOSA = "http://www.w3.org/ns/sosa/";
const QUDT = "http://qudt.org/schema/qudt/";
const QUDT_1 = "http://qudt.org/1.1/schema/qudt#"; // as in the examples of the SOSA specification
const SAREF = "https://saref.etsi.org/core/";
const BRICK = "https://brickschema.org/schema/Brick#";
// No query can name a blank node. In these roles it counts as missing, because each observation can have its own.
const ROLES_IGNORING_BLANK = ["feature", "sensor"];

/** The property paths from a SOSA observation to its unit. */
export const OBSERVATION_UNIT_PATHS = [
  ...[`${QUDT}unit`, `${QUDT}hasUnit`].flatMap(iri => [[`${SOSA}hasResult`, iri], [iri]]),
  [`${SOSA}hasResult`, `${QUDT_1}unit`],
];

const describeObservation = otherEnd => ({
  times: [[`${SOSA}resultTime`], [`${SOSA}phenomenonTime`]],
  values: [
    [`${SOSA}hasSimpleResult`],
    ...[`${QUDT}numericValue`, `${QUDT}value`, `${QUDT_1}numericValue`].map(iri => [`${SOSA}hasResult`, iri]),
    [`${SOSA}hasResult`],
  ],
  dimensions: {
    quantity: [[`${SOSA}observedProperty`]],
    unit: OBSERVATION_UNIT_PATHS,
    procedure: [[`${SOSA}usedProcedure`]],
    ...otherEnd,
  },
});
const OBSERVATION_OF_SENSOR = describeObservation({ feature: [[`${SOSA}hasFeatureOfInterest`]] });
const OBSERVATION_OF_FEATURE = describeObservation({ sensor: [[`${SOSA}madeBySensor`]] });
const MEASUREMENT = {
  times: [[`${SAREF}hasTimestamp`]],
  values: [[`${SAREF}hasValue`], [`${SAREF}hasResult`, `${SAREF}hasValue`]],
  dimensions: {
    quantity: [[`${SAREF}relatesToProperty`], [`${SAREF}observes`]],
    unit: [[`${SAREF}isMeasuredIn`], [`${SAREF}hasResult`, `${SAREF}isMeasuredIn`]],
  },
};
const LAST_KNOWN_VALUE = {
  times: [[`${BRICK}timestamp`]],
  values: [[`${BRICK}value`]],
  dimensions: { unit: [[`${BRICK}hasUnit`]] },
};
// The paths from a reading to its parts, for each link from a resource to its readings. ^ marks an incoming link.
const SHAPES_BY_LINK = new Map([
  [`^${SOSA}madeBySensor`, OBSERVATION_OF_SENSOR],
  [`${SOSA}madeObservation`, OBSERVATION_OF_SENSOR],
  [`^${SOSA}hasFeatureOfInterest`, OBSERVATION_OF_FEATURE],
  [`${SOSA}isFeatureOfInterestOf`, OBSERVATION_OF_FEATURE],
  [`${SAREF}makesMeasurement`, MEASUREMENT],
  [`^${SAREF}measurementMadeBy`, MEASUREMENT],
  [`${SAREF}madeExecution`, MEASUREMENT],
  [`^${SAREF}madeBy`, MEASUREMENT],
  [`${BRICK}lastKnownValue`, LAST_KNOWN_VALUE],
]);

/** Return the paths from a link's readings to their parts, or undefined if the link does not lead to readings. */
export function findShape({ property, isIncoming }) {
  if (isIncoming || !INPUT_READING_LINK.test(property)) return SHAPES_BY_LINK.get((isIncoming ? "^" : "") + property);
  const base = findBase(property);
  return {
    times: [[`${base}time`]],
    values: [[`${base}value`]],
    dimensions: { quantity: [[`${base}property`]], unit: [[`${base}unit`]] },
  };
}

/** Return whether a series has the readings that other sensors have made of the resource, such as a room. */
export const isObservedByOthers = ({ link }) => findShape(link) === OBSERVATION_OF_FEATURE;

/** Return the series of a resource, in a stable order. `follow(sparql)` returns the present rows of a live query. */
export function discoverSeries(iri, follow) {
  const seriesByKey = new Map();
  for (const link of readLinks(iri, follow).filter(findShape).slice(0, MAX_LINKS)) {
    for (const series of readSeries(link, findShape(link), follow)) {
      // Two links can lead to the same readings, as sosa:madeBySensor and sosa:madeObservation do.
      if (series.count > (seriesByKey.get(series.key)?.count ?? 0)) seriesByKey.set(series.key, series);
    }
  }
  return [...seriesByKey.values()].sort((a, b) => a.key.localeCompare(b.key));
}

/** Return the links that may lead to readings. The incoming ones are named, because a class can have millions of others. */
function readLinks(iri, follow) {
  const incoming = [...SHAPES_BY_LINK.keys()].filter(name => name.startsWith("^")).map(name => name.slice(1));
  const branches = [
    `{ <${iri}> ?property ?reading FILTER(!isLiteral(?reading)) BIND(STR(?property) AS ?link) }`,
    ...incoming.map(property => `{ ?reading <${property}> <${iri}> BIND("^${property}" AS ?link) }`),
  ];
  const rows = follow(`SELECT DISTINCT ?link (BOUND(?graph) AS ?isNamed) { ${inAnyGraph(branches.join(" UNION "))} }`);
  return [...new Set(rows.map(({ link }) => link.value))].sort().map(name => {
    const has = isNamed => rows.some(row => row.link.value === name && row.isNamed.value === isNamed);
    const property = name.replace(/^\^/, "");
    return { iri, property, isIncoming: name !== property, inDefaultGraph: has("false"), inNamedGraphs: has("true") };
  });
}

/** Write the patterns that bind ?NAME to the literal at the first path that has a value, and ?NAMEPath to its index. */
function writeFirstMatch(writer, name, paths) {
  const variables = paths.map((_, index) => `?${name}${index}`);
  const index = variables.reduceRight((rest, variable, position) => `IF(BOUND(${variable}), ${position}, ${rest})`, -1);
  return {
    optionals: paths.map((path, position) => `OPTIONAL { ${pathPattern(writer, path, variables[position])} }`),
    bindings: `BIND(COALESCE(${variables.join(", ")}) AS ?${name}) BIND(${index} AS ?${name}Path) FILTER(isLiteral(?${name}))`,
  };
}

function readSeries(link, shape, follow) {
  const writer = new QueryWriter();
  const candidates = Object.entries(shape.dimensions).flatMap(([role, paths]) =>
    paths.map((path, index) => ({
      role,
      path,
      variable: role + index,
      isUsual: index === 0,
      ignoresBlank: ROLES_IGNORING_BLANK.includes(role),
    })),
  );
  const time = writeFirstMatch(writer, "time", shape.times);
  const value = writeFirstMatch(writer, "value", shape.values);
  const groups = ["?timePath", "?valuePath", ...candidates.map(({ variable }) => `?${variable}`)].join(" ");
  const patterns = [
    ...inGraphsOf(link, [
      linkPattern(writer, link),
      ...time.optionals,
      ...value.optionals,
      ...candidates.map(candidate => `OPTIONAL { ${dimensionPattern(writer, candidate, `?${candidate.variable}`)} }`),
    ]),
    time.bindings,
    value.bindings,
  ];
  const projection = [
    groups,
    "(COUNT(*) AS ?count) (SUM(IF(isNumeric(?value), 1, 0)) AS ?numbers)",
    '(SUM(IF(CONTAINS(STR(?time), "T"), 0, 1)) AS ?dates)',
  ];
  const modifiers = [`GROUP BY ${groups} ORDER BY ${groups} LIMIT ${MAX_SERIES + 1}`];
  const rows = follow(writer.select("Series", projection, patterns, modifiers));
  // A series without a quantity or a unit says so in its queries, so that it never takes later readings that have one.
  const usedCandidates = candidates.filter(
    ({ role, variable, isUsual }) =>
      (isUsual && ["quantity", "unit"].includes(role)) || rows.some(row => row[variable]),
  );
  const listPreferredPaths = (paths, variable, row) =>
    paths
      .slice(0, row[variable].value)
      .filter((_, index) => rows.some(other => other[variable].value === String(index)));
  return rows
    .filter(row => !Object.values(row).some(({ type }) => type === "bnode")) // no query can name those
    .map(row => {
      const dimensions = usedCandidates.map(({ variable, isUsual, ...dimension }) => ({
        ...dimension,
        term: row[variable],
      }));
      const valuePath = shape.values[row.valuePath.value];
      const timePath = shape.times[row.timePath.value];
      const terms = dimensions.flatMap(({ term }) => (term ? [serializeTerm(term)] : []));
      return {
        key: [...terms, ...valuePath, ...timePath].join(" "),
        link,
        valuePath,
        timePath,
        absentPaths: [
          ...listPreferredPaths(shape.times, "timePath", row),
          ...listPreferredPaths(shape.values, "valuePath", row),
        ],
        dimensions,
        quantity: findTerm({ dimensions }, "quantity"),
        unit: findTerm({ dimensions }, "unit"),
        hasDates: Number(row.dates.value) > 0,
        count: Number(row.count.value),
        hasNumbers: Number(row.numbers.value) > 0,
      };
    });
}

const findTerm = ({ dimensions }, role) => dimensions.find(item => item.role === role && item.term)?.term;

/** Return whether series have different terms in a role. A missing term differs from every other. */
const differIn = (allSeries, role) => new Set(allSeries.map(series => findTerm(series, role)?.value)).size > 1;
const selectWithRole = (allSeries, role) =>
  allSeries.filter(({ dimensions }) => dimensions.some(dimension => dimension.role === role));

/**
 * Give each series a `name`, which may be empty, and a `subject`. Series with one subject measure the same thing, as
 * an input's readings and the imported past of that quantity do.
 *
 * @param ownUnit The resource's own unit. It applies to series without a unit if the resource has only one quantity.
 */
export function describeSeries(allSeries, ownUnit) {
  const described = allSeries.map(series => {
    const peers = allSeries.filter(({ quantity }) => quantity?.value === series.quantity?.value);
    const roles = ["feature", "sensor"].filter(role => differIn(selectWithRole(peers, role), role));
    // A procedure, such as the daily maximum, gives other values than the plain readings have.
    if (differIn(peers, "procedure")) roles.push("procedure");
    const terms = ["quantity", ...roles].map(role => findTerm(series, role)).filter(Boolean);
    return { ...series, subject: terms.map(plainValue).join(" · "), name: terms.map(termText).join(" · ") };
  });
  const hasOneQuantity = !differIn(allSeries, "quantity") && !differIn(allSeries, "procedure");
  return described.map(series => {
    const hasNamesake = described.some(({ name, subject }) => name === series.name && subject !== series.subject);
    return {
      ...series,
      name: hasNamesake ? `${series.name} (${series.subject})` : series.name,
      unit: series.unit ?? (hasOneQuantity && !isObservedByOthers(series) ? ownUnit : undefined),
    };
  });
}
