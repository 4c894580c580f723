// Geographic positions in result rows: GeoSPARQL points, or variables for latitude and longitude.

import { termToNumber } from "../rdf/terms.js";

export const WKT_LITERAL = "http://www.opengis.net/ont/geosparql#wktLiteral";
const WKT_POINT = /^\s*(?:<([^>]*)>\s*)?POINT\s*(?:Z\s*)?\(\s*([-+\d.eE]+)\s+([-+\d.eE]+)(?![-+\d.eE])[^)]*\)\s*$/i;
const [LATITUDE_NAME, LONGITUDE_NAME] = [/^lat(itude)?\d*$/i, /^(lon|lng|long|longitude)\d*$/i];

export const isCoordinateVariable = name => LATITUDE_NAME.test(name) || LONGITUDE_NAME.test(name);

/** Return a function that maps a row to [longitude, latitude] or null. Return null if no variables hold positions. */
export function createPositionReader(variables, rows) {
  const pointVariable = variables.find(name =>
    rows.some(row => row[name]?.datatype === WKT_LITERAL && parsePoint(row[name])),
  );
  if (pointVariable !== undefined) return row => parsePoint(row[pointVariable]);
  const [latitude, longitude] = [LATITUDE_NAME, LONGITUDE_NAME].map(pattern =>
    variables.find(name => pattern.test(name)),
  );
  return latitude && longitude ? row => validPosition(parseDegrees(row[longitude]), parseDegrees(row[latitude])) : null;
}

/** Read a number, or a string that holds one, as is common with the WGS84 vocabulary. */
function parseDegrees(term) {
  return termToNumber(term) ?? (/^[-+]?\d+(\.\d+)?$/.test(term?.value) ? Number(term.value) : null);
}

function parsePoint(term) {
  const [, referenceSystem = "", first, second] = WKT_POINT.exec(term?.value ?? "") ?? [];
  if (first === undefined) return null;
  // EPSG:4326 has the latitude first. CRS84, the default, has the longitude first (GeoSPARQL 1.1, 8.5.1).
  return /EPSG/i.test(referenceSystem) && referenceSystem.endsWith("4326")
    ? validPosition(Number(second), Number(first))
    : validPosition(Number(first), Number(second));
}

/** Return [longitude, latitude], or null if either is missing or out of range. */
function validPosition(longitude, latitude) {
  const isValid = longitude !== null && latitude !== null && Math.abs(longitude) <= 180 && Math.abs(latitude) <= 90;
  return isValid ? [longitude, latitude] : null;
}
