// The columns of query results that hold positions: GeoSPARQL literals, or a pair of coordinates.

export const WKT_LITERAL = "http://www.opengis.net/ont/geosparql#wktLiteral";
export const GEOJSON_LITERAL = "http://www.opengis.net/ont/geosparql#geoJSONLiteral";
const [LATITUDE_NAME, LONGITUDE_NAME] = [/^lat(itude)?\d*$/i, /^(lon|lng|long|longitude)\d*$/i];
const POINT = /\bPOINT\b/i;

export const isCoordinateVariable = name => LATITUDE_NAME.test(name) || LONGITUDE_NAME.test(name);

export const isShapeLiteral = term => term?.datatype === WKT_LITERAL || term?.datatype === GEOJSON_LITERAL;

/**
 * Return the sources of positions, each { variables, system }, with one variable for shapes or two for x and y.
 *
 * Points come first: a row with a station's position and the outline of its district is about the station.
 */
export function findPositionColumns(variables, rows) {
  const findPair = (system, ...patterns) => {
    const pair = patterns.map(pattern => variables.find(name => pattern.test(name)));
    return pair.includes(undefined) ? [] : [{ variables: pair, system }];
  };
  const shapeColumns = variables
    .filter(name => rows.some(row => isShapeLiteral(row[name])))
    .map(name => ({ variables: [name], hasPoints: rows.some(row => POINT.test(row[name]?.value)) }));
  const columns = [
    ...shapeColumns.filter(({ hasPoints }) => hasPoints),
    ...findPair("degrees", LONGITUDE_NAME, LATITUDE_NAME),
    ...shapeColumns.filter(({ hasPoints }) => !hasPoints),
  ];
  return columns.length ? columns : findPair("plan", /^x$/i, /^y$/i);
}
