// A small sample dataset: six weather stations with simulated temperature readings.

const PROLOGUE = `PREFIX ex: <http://example.org/>
PREFIX sosa: <http://www.w3.org/ns/sosa/>
PREFIX rdfs: <http://www.w3.org/2000/01/rdf-schema#>
PREFIX wgs: <http://www.w3.org/2003/01/geo/wgs84_pos#>
PREFIX xsd: <http://www.w3.org/2001/XMLSchema#>
`;
// [name, latitude, longitude, mean temperature]. Only the coordinates are real.
const STATIONS = [
  ["Reykjavik", 64.15, -21.94, 5], ["Lisbon", 38.72, -9.14, 17], ["Nairobi", -1.29, 36.82, 19],
  ["Delhi", 28.61, 77.21, 27], ["Tokyo", 35.68, 139.69, 16], ["Lima", -12.05, -77.04, 20],
];
const STATION_IRIS = STATIONS.map(([name]) => `ex:${name}`).join(" ");
const HOUR_MS = 3_600_000;

/** Build the update that inserts the stations and their readings of the last 24 hours. */
export function buildSampleInsert(now) {
  const stations = STATIONS.map(([name, latitude, longitude]) => (
    `ex:${name} a sosa:Sensor ; rdfs:label "${name}" ; wgs:lat ${latitude} ; wgs:long ${longitude} .`));
  const readings = Array.from({ length: 24 }, (_, hour) => simulateReadings(now - (24 - hour) * HOUR_MS)).flat();
  return `${PROLOGUE}INSERT DATA {\n${[...stations, ...readings].join("\n")}\n}`;
}

/** Build the update that inserts one new reading for each station. */
export const buildReadingsInsert = now => `${PROLOGUE}INSERT DATA {\n${simulateReadings(now).join("\n")}\n}`;

/** The update that deletes the stations and their readings, and no other data. */
export const DELETE_SAMPLE = `${PROLOGUE}DELETE { ?reading ?p ?o } WHERE { VALUES ?station { ${STATION_IRIS} }
  ?reading sosa:madeBySensor ?station ; sosa:observedProperty ex:temperature ; ?p ?o } ;
DELETE { ?station ?p ?o } WHERE { VALUES ?station { ${STATION_IRIS} } ?station ?p ?o }`;

function simulateReadings(timestamp) {
  const time = new Date(timestamp).toISOString().slice(0, 19);
  return STATIONS.map(([name, , longitude, mean]) => {
    const dailyCycle = Math.cos((timestamp / HOUR_MS / 12 + longitude / 180 - 1.2) * Math.PI); // peaks in the afternoon
    const value = (mean + 5 * dailyCycle + Math.sin(timestamp / 7000 + longitude)).toFixed(1);
    return `ex:${name}-${time.replace(/\D/g, "")} a sosa:Observation ; sosa:madeBySensor ex:${name} ;
  sosa:observedProperty ex:temperature ; sosa:resultTime "${time}Z"^^xsd:dateTime ; sosa:hasSimpleResult ${value} .`;
  });
}
