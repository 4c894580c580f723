// Discovery of the sensors that belong to a resource, such as a room or a device.
//
// Candidates are the resource's neighbors, and the points of its *holders*: the zones that it is part of, the equipment
// that feeds it or those zones, and the devices and observable properties that it has. A candidate is a sensor if its
// class says so, if it has observations, or if a history records it. A value alone says nothing, because catalogs and
// thesauri have values too. Observations expire, so a sensor stays one while the page is open. Every query starts from
// known resources, and has a limit.
//
// The neighbors of a sensor, such as its station or its spare, are no candidates unless a link says that they are its
// parts, or that it is their place.

import { selectRows, sendQuery } from "../api/broker.js";
import { fetchHistories } from "../api/histories.js";
import { isPlaceLink } from "../devices/device_queries.js";
import { INPUT_READING_LINK } from "../devices/reading_vocabulary.js";
import { COORDINATE_PROPERTY } from "../rdf/query_builder.js";
import { RDF_TYPE } from "../rdf/query_writer.js";
import { inAnyGraph } from "./dataset_statistics.js";

const VALUE_PROPERTY = /(value|reading)$/i;
const LIMIT_PROPERTY = /(min|max|minimum|maximum|default|limit|threshold|nominal)_?(value|reading)$/i;
const READING_LINK = /(observation|measurement|result|madeBy(Sensor)?)$/i;
// A meter is a sensor, but a parameter or a perimeter is not. Brick's commands, statuses and alarms are its other points.
const SENSOR_CLASS = /(sensor|setpoint|[^ai]meter|(alt|mult|calor|dos)imeter|Brick#(Point|.*(Command|Status|Alarm)))$/i;
const MAX_CANDIDATES = 200;
const MAX_HISTORY_REQUESTS = 25; // one more than the page shows
const MAX_LINKS = 10;
const MAX_HOLDERS = 10;
const PREFIXES = `PREFIX brick: <https://brickschema.org/schema/Brick#> PREFIX rec: <https://w3id.org/rec#>
  PREFIX sosa: <http://www.w3.org/ns/sosa/> PREFIX ssn: <http://www.w3.org/ns/ssn/>
  PREFIX saref: <https://saref.etsi.org/core/>`;
const FEEDER_PATHS = ["brick:isFedBy", "^brick:feeds", "rec:isFedBy", "^rec:feeds"];
const POINT_PATHS = [
  "brick:hasPoint|^brick:isPointOf|rec:hasPoint|^rec:isPointOf",
  "sosa:hosts|^sosa:isHostedBy|sosa:isObservedBy|^sosa:observes|ssn:hasSubSystem",
  "saref:consistsOf|saref:isMeasuredByDevice|^saref:measuresProperty",
];
const READING_PATH = `sosa:madeObservation|^sosa:madeBySensor|brick:lastKnownValue
  |saref:makesMeasurement|^saref:measurementMadeBy|saref:madeExecution|^saref:madeBy`;
// The local names of links from a resource, in any vocabulary. ^ marks an incoming link.
const TO_WHOLE = /^(isPartOf|\^hasPart)$/;
const TO_FED = /^(feeds|\^isFedBy)$/;
const TO_FEEDER = /^(isFedBy|\^feeds)$/;
const TO_CONTENT =
  /^(isLocationOf|contains|hosts|hasProperty|\^(hasLocation|locatedIn|isContainedIn|isHostedBy|isPropertyOf))$/;
const TO_POINT = /^(hasPoint|hosts|hasSubSystem|consistsOf|\^(isPointOf|isHostedBy))$/;

/** Return whether a property gives a sensor's present value. */
export const isValueProperty = iri => VALUE_PROPERTY.test(iri) && !LIMIT_PROPERTY.test(iri);

/** Return whether a class says that its instances are sensors. */
export const isSensorClass = iri => SENSOR_CLASS.test(iri);

const ask = async (condition, signal) =>
  (await sendQuery(`${PREFIXES} ASK { FILTER(${condition}) }`, {}, signal)).results.boolean;

/** Ask the broker whether a resource has such a class. */
export const fetchHasSensorClass = (iri, signal) => ask(hasClass(`<${iri}>`, SENSOR_CLASS), signal);

/** Ask the broker whether a device's readings are sensors with observations, given the device's outgoing links. */
export function fetchHasObservingParts(iri, links, signal) {
  const path = links.filter(({ property }) => INPUT_READING_LINK.test(property)).map(writePath);
  return path.length > 0 && ask(exists(`<${iri}> (${path.join("|")})/(${READING_PATH}) ?reading`), signal);
}

const nameLink = ({ property, isIncoming }) => (isIncoming ? "^" : "") + property.replace(/^.*[#/:]/, "");
const writePath = ({ property, isIncoming }) => `${isIncoming ? "^" : ""}<${property}>`;
const exists = pattern => `EXISTS { ${inAnyGraph(pattern)} }`;
const matches = (variable, regex) => `REGEX(STR(${variable}), "${regex.source}", "i")`;
const hasClass = (variable, regex) => exists(`${variable} a ?class FILTER(${matches("?class", regex)})`);

/**
 * Fetch the sensors of a resource, given the results of `fetchLinks`. Those with values come first.
 *
 * Each is { iri, holder, isSetpoint, isCertain }. `holder` is the holder's IRI, or undefined for a
 * neighbor. `isSensor` says that the resource itself is a sensor. `knownIris` is the Set of the sensors that an earlier
 * call has returned.
 */
export async function discoverSensors(iri, allLinks, isSensor, knownIris, signal) {
  const links = allLinks.filter(
    ({ leadsToNodes, count, property }) =>
      leadsToNodes && count <= MAX_CANDIDATES && property !== RDF_TYPE && !READING_LINK.test(property),
  );
  const findPaths = pattern => links.filter(link => pattern.test(nameLink(link))).map(writePath);
  const findHolders = async (starts, paths, condition = "true") =>
    (await follow(starts, paths, condition, MAX_HOLDERS, signal)).map(({ to }) => to.value);
  const zones = await findHolders([iri], findPaths(TO_WHOLE), hasClass("?to", /zone$/));
  // The air handler that feeds a VAV box is no part of that box.
  const isFedSpace = findPaths(TO_FEEDER).length > 0 && findPaths(TO_FED).length === 0;
  const feeders = await findHolders(isFedSpace ? [iri, ...zones] : zones, FEEDER_PATHS);
  const holders = [...zones, ...feeders, ...(await findHolders([iri], findPaths(TO_CONTENT)))];
  const isPlaceOf = ({ property, isIncoming }) => isPlaceLink({ iri: property, isIncoming: !isIncoming });
  const otherPaths = links.filter(link => !isSensor || isPlaceOf(link)).map(writePath);
  const neighborPaths = [...new Set([...findPaths(TO_POINT), ...otherPaths])].slice(0, MAX_LINKS);
  const candidates = [
    ...(await follow(holders, POINT_PATHS, "true", MAX_CANDIDATES, signal)),
    ...(await follow([iri], neighborPaths, "true", MAX_CANDIDATES, signal)),
  ];
  const holdersBySensor = new Map(
    candidates.map(({ from, to }) => [to.value, from.value === iri ? undefined : from.value]),
  );
  holdersBySensor.delete(iri);
  const sensors = await selectSensors([...holdersBySensor.keys()], knownIris, signal);
  return sensors.map(sensor => ({ ...sensor, holder: holdersBySensor.get(sensor.iri) }));
}

/** Fetch rows of { from, to } for the resources to which any of the property paths lead from any of some IRIs. */
function follow(starts, paths, condition, limit, signal) {
  if (starts.length === 0 || paths.length === 0) return [];
  const branches = starts.map(iri => `{ ${inAnyGraph(`<${iri}> ${paths.join("|")} ?to`)} BIND(<${iri}> AS ?from) }`);
  return selectRows(
    `${PREFIXES} SELECT DISTINCT ?from ?to { ${branches.join(" UNION ")} FILTER(isIRI(?to) && ${condition}) } LIMIT ${limit}`,
    signal,
  );
}

async function selectSensors(iris, knownIris, signal) {
  if (iris.length === 0) return [];
  const valuePattern = `?sensor ?property ?value
    FILTER(isLiteral(?value) && ${matches("?property", VALUE_PROPERTY)} && !${matches("?property", LIMIT_PROPERTY)})`;
  const readingPattern = `?sensor ?property ?reading FILTER(isIRI(?reading) && ${matches("?property", INPUT_READING_LINK)})`;
  const numberPattern = `?sensor ?property ?value
    FILTER(isNumeric(?value) && !${matches("?property", COORDINATE_PROPERTY)})`;
  const rows = await selectRows(
    `${PREFIXES} SELECT ?sensor ?isSetpoint ?isCertain {
      VALUES ?sensor { ${iris.map(iri => `<${iri}>`).join(" ")} }
      BIND(${exists(`?sensor ${READING_PATH} ?reading`)} || ${exists(readingPattern)} AS ?hasReadings)
      BIND(${exists(valuePattern)} AS ?hasValue)
      BIND(${hasClass("?sensor", /setpoint$/)} AS ?isSetpoint)
      BIND(${exists(numberPattern)} AS ?hasNumber)
      BIND(?hasReadings || ${hasClass("?sensor", SENSOR_CLASS)} AS ?isCertain)
      FILTER(?isCertain || ?hasValue || ?hasNumber)
      FILTER(!${hasClass("?sensor", /(observation|measurement)$/)})
    } ORDER BY DESC(?hasValue || ?hasReadings) DESC(?hasNumber) ?sensor`,
    signal,
  );
  const candidates = rows.filter(({ sensor }) => sensor);
  const isSensor = ({ sensor, isCertain }) => isCertain.value === "true" || knownIris.has(sensor.value);
  const recordedIris = await selectRecorded(
    candidates.filter(row => !isSensor(row)).map(({ sensor }) => sensor.value),
    signal,
  );
  return candidates
    .filter(row => isSensor(row) || recordedIris.includes(row.sensor.value))
    .map(({ sensor, isSetpoint, isCertain }) => ({
      iri: sensor.value,
      isCertain: isCertain.value === "true",
      isSetpoint: isSetpoint.value === "true",
    }));
}

/** Return those of the first IRIs that are in a key of a history. */
async function selectRecorded(iris, signal) {
  // A client that may not read histories still gets the other sensors.
  const hasHistory = async key => (await fetchHistories(signal, key).catch(() => [])).length > 0;
  if (iris.length === 0 || !(await hasHistory(null))) return [];
  const recordedIris = [];
  for (const iri of iris.slice(0, MAX_HISTORY_REQUESTS)) if (await hasHistory(`<${iri}>`)) recordedIris.push(iri);
  return recordedIris;
}
