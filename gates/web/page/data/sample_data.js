// The sample: six weather stations with simulated readings, and a dashboard for them. All its resources are in one namespace.

import { COMMON_PREFIXES } from "../rdf/common_vocabularies.js";
import { usedPrefixes } from "../rdf/tokenizer.js";

export const SAMPLE_NAMESPACE = "http://example.org/triplewire/sample/";
export const READING_INTERVAL_MS = 2000;
const KEPT_READINGS = 60; // of each sensor
const NAMESPACES = new Map([...COMMON_PREFIXES, ["sample", SAMPLE_NAMESPACE]]);
// [name, country, latitude, longitude, mean temperature, mean wind speed]. Only the places are real.
const STATIONS = [
  ["Reykjavik", "Iceland", 64.15, -21.94, 6, 34],
  ["Lisbon", "Portugal", 38.72, -9.14, 16, 22],
  ["Nairobi", "Kenya", -1.29, 36.82, 24.5, 14],
  ["Delhi", "India", 28.61, 77.21, 29, 9],
  ["Tokyo", "Japan", 35.68, 139.69, 11, 26],
  ["Lima", "Peru", -12.05, -77.04, 20, 17],
];
const SENSORS = STATIONS.flatMap(([station, , , longitude, temperature, wind]) =>
  [
    { kind: "temperature", type: "Thermometer", unit: "DEG_C", mean: temperature, amplitude: 1.4 },
    { kind: "wind", type: "Anemometer", unit: "KiloM-PER-HR", mean: wind, amplitude: 5 },
  ].map(sensor => ({ ...sensor, station, name: `sample:${station}-${sensor.kind}`, phase: longitude + sensor.mean })),
);

const declare = prefixes => [...prefixes].map(prefix => `PREFIX ${prefix}: <${NAMESPACES.get(prefix)}>\n`).join("");
const PROLOGUE = declare(["sample", "sosa", "qudt", "unit", "rdfs", "wgs", "xsd"]);
const SENSOR_VALUES = `VALUES ?sensor { ${SENSORS.map(({ name }) => name).join(" ")} }`;
const IS_LOADED = "sample:Lisbon a sample:WeatherStation";
const DESCRIPTIONS = [
  ...STATIONS.map(
    ([name, country, latitude, longitude]) =>
      `sample:${name} a sample:WeatherStation ; rdfs:label "${name}" ; sample:location "${country}" ;
      wgs:lat ${latitude} ; wgs:long ${longitude} .`,
  ),
  ...SENSORS.map(
    ({ name, type, station, kind, unit }) =>
      `${name} a sample:${type} ; rdfs:label "${station} ${kind}" ; sample:station sample:${station} ; qudt:hasUnit unit:${unit} .`,
  ),
  // A sensor has its latest value and time, so it also serves as its station's reading in the list of devices.
  ...SENSORS.map(
    ({ name, station, kind, unit }) =>
      `sample:${station} sample:reading ${name} . ${name} sample:property sample:${kind} ; sample:unit unit:${unit} .`,
  ),
].join("\n");
const DELETE_VALUES = `DELETE { ?sensor sample:value ?value ; sample:time ?time }
  WHERE { ${SENSOR_VALUES} ?sensor sample:value ?value ; sample:time ?time }`;
const OBSERVATION = "?observation sosa:madeBySensor ?sensor ; sosa:resultTime ?time ; sosa:hasSimpleResult ?value";
const deleteObservations = condition => `DELETE { ${OBSERVATION} ; a sosa:Observation }
  WHERE { ${SENSOR_VALUES} ${OBSERVATION} FILTER(STRSTARTS(STR(?observation), STR(?sensor)) && ${condition}) }`;

/** The query that has a row while the dataset has the sample, with the ?time of the latest readings. */
export const SELECT_SAMPLE = `${PROLOGUE}SELECT ?time { ${IS_LOADED} OPTIONAL { ${SENSORS[0].name} sample:time ?time } }`;
export const INSERT_STATIONS = `${PROLOGUE}INSERT DATA { ${DESCRIPTIONS} }`;
/** The update that deletes the sample. Triples that others have added about its resources remain. */
export const DELETE_SAMPLE = `${PROLOGUE}${deleteObservations("true")} ; ${DELETE_VALUES} ; DELETE DATA { ${DESCRIPTIONS} }`;

/**
 * Build the update that adds the readings between two times, and deletes all but the latest KEPT_READINGS.
 *
 * A reading depends only on its time, so two windows write the same triples. Once the stations are removed, it adds nothing.
 */
export function buildReadingsUpdate(since, now) {
  const latest = now - (now % READING_INTERVAL_MS);
  const times = Array.from({ length: KEPT_READINGS }, (_, age) => latest - age * READING_INTERVAL_MS);
  const triples = SENSORS.flatMap(sensor => [
    `${sensor.name} sample:value ${simulate(sensor, latest)} ; sample:time ${timeLiteral(latest)} .`,
    ...times
      .filter(time => time > since)
      .map(
        time => `${sensor.name}-${time / 1000} a sosa:Observation ; sosa:madeBySensor ${sensor.name} ;
      sosa:resultTime ${timeLiteral(time)} ; sosa:hasSimpleResult ${simulate(sensor, time)} .`,
      ),
  ]);
  return `${PROLOGUE}${deleteObservations(`?time < ${timeLiteral(times.at(-1))}`)} ; ${DELETE_VALUES} ;
    INSERT { ${triples.join("\n")} } WHERE { ${IS_LOADED} }`;
}

const timeLiteral = time => `"${new Date(time).toISOString().slice(0, 19)}Z"^^xsd:dateTime`;
const simulate = ({ mean, amplitude, phase }, time) =>
  (mean + amplitude * (Math.sin(time / 13_000 + phase) + 0.35 * Math.sin(time / 3700 + 2 * phase))).toFixed(1);

const tile = (title, view, width, height, sparql) => ({
  title,
  view,
  width,
  height,
  sparql: `# ${title}\n${declare(usedPrefixes(sparql))}${sparql}`,
});
const presentValues = type =>
  `?sensor a sample:${type} ; sample:station ?station ;\n    sample:value ?value ; qudt:hasUnit ?unit`;
const summaryTile = (title, type, aggregate) =>
  tile(
    title,
    "number",
    3,
    2,
    `SELECT (${aggregate}) ?unit WHERE {
  ${presentValues(type)} .
} GROUP BY ?unit`,
  );

export const buildSampleDashboard = () => ({
  title: "Weather stations (sample)",
  tiles: [
    summaryTile("Average", "Thermometer", "ROUND(10 * AVG(?value)) / 10 AS ?temperature"),
    summaryTile("Warmest", "Thermometer", "MAX(?value) AS ?temperature"),
    summaryTile("Coldest", "Thermometer", "MIN(?value) AS ?temperature"),
    summaryTile("Strongest wind", "Anemometer", "MAX(?value) AS ?speed"),
    tile(
      "Temperature, last two minutes",
      "chart",
      12,
      4,
      `SELECT ?station ?temperature ?unit ?time WHERE {
  ?sensor a sample:Thermometer ; sample:station ?station ; qudt:hasUnit ?unit .
  ?observation sosa:madeBySensor ?sensor ; sosa:hasSimpleResult ?temperature ; sosa:resultTime ?time .
} ORDER BY DESC(?time) ?station`,
    ),
    tile(
      "Temperature by station",
      "map",
      6,
      4,
      `SELECT ?station ?value ?unit ?lat ?long WHERE {
  ${presentValues("Thermometer")} .
  ?station wgs:lat ?lat ; wgs:long ?long .
} ORDER BY ?station`,
    ),
    tile(
      "Wind speed",
      "table",
      6,
      4,
      `SELECT ?sensor ?value ?unit ?time WHERE {
  ${presentValues("Anemometer")} ; sample:time ?time .
} ORDER BY ?sensor`,
    ),
  ],
});
