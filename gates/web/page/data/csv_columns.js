// Detection of the role of each CSV column, and of its number and date format. Separators and the order of day and
// month differ between countries, so the format is inferred from the whole column and not from a single value.

const SAMPLE_ROWS = 500;
const MISSING_VALUE = /^(-{0,3}|\?|nan|#?n\/?a|<na>|\(?null\)?|none|nil|unknown|unavailable|missing|no data)$/i;
const DATE = /^(\d{1,4})([-./])(\d{1,2})\2(\d{1,4})$/;
const TIME_OF_DAY = /^(\d{1,2}):(\d\d)(?::(\d\d)([.,]\d+)?)?\s*([ap]m)?\s*(Z|UTC|[+-]\d\d:?\d\d)?$/i;
const UNIX_TIME = /^1\d{9}(\d{3})?$/; // in seconds or milliseconds
// For each CSV delimiter, the pairs of thousands separator and decimal separator, the most likely first.
const NUMBER_FORMATS = {
  ",": [
    ["", "."],
    [",", "."],
    ["", ","],
    [".", ","],
  ],
  default: [
    ["", "."],
    ["", ","],
    [".", ","],
    [",", "."],
  ],
};
const ID_COLUMN = /^((sensor|station|device|node|room|site)([ _-]?(id|no|nr|number))?|id)$/i;
const NAME_COLUMN = /id$|name|sensor|station|device|room|place/i;
const PROPERTY_COLUMN = /^_?(property|parameter|param|field|variable|measure|measurement|kind|type|metric)$/i;
const COUNTER_COLUMN = /^(#|record|rn|index|row|id|.*_id)$/i; // numbers that are not measurements

export const isMissingValue = text => MISSING_VALUE.test(text.trim());
export const isTimeRole = role => role.startsWith("time");

const sampleValues = ({ rows }, column) =>
  rows
    .slice(0, SAMPLE_ROWS)
    .map(row => row[column].trim())
    .filter(value => !isMissingValue(value));
const countParsable = (values, parse) => values.filter(value => parse(value) !== null).length;

/** Merge a date column and a time-of-day column into one, if the table has both. */
export function mergeDateAndTime(table) {
  const [dateColumn, timeColumn] = [DATE, TIME_OF_DAY].map(pattern =>
    table.names.findIndex((_, column) => {
      const values = sampleValues(table, column);
      return values.length > 0 && values.every(value => pattern.test(value));
    }),
  );
  if (dateColumn < 0 || timeColumn < 0) return table;
  const merge = row => row.with(dateColumn, `${row[dateColumn]} ${row[timeColumn]}`).toSpliced(timeColumn, 1);
  return { ...table, names: merge(table.names), rows: table.rows.map(merge) };
}

/** Return a parser for each column that converts a value to a SPARQL number, or to null if it is not a number. */
export function detectNumberParsers(table) {
  const parsers = (NUMBER_FORMATS[table.delimiter] ?? NUMBER_FORMATS.default).map(createNumberParser);
  return table.names.map((_, column) => {
    const values = sampleValues(table, column);
    const counts = parsers.map(parse => countParsable(values, parse));
    return parsers[counts.indexOf(Math.max(...counts))];
  });
}

function createNumberParser([thousands, decimal]) {
  const integerPart = thousands ? `(\\d{1,3}(\\${thousands}\\d{3})+|\\d+)` : "\\d+";
  const pattern = new RegExp(`^[+-]?(${integerPart}(\\${decimal}\\d+)?|\\${decimal}\\d+)(e[+-]?\\d+)?$`, "i");
  return text =>
    pattern.test(text.trim())
      ? text
          .trim()
          .replaceAll(thousands || " ", "")
          .replace(decimal, ".")
      : null;
}

/** Convert a date and time to the form of xsd:dateTime, or return null. The default time zone is UTC. */
export function parseDateTime(text, isMonthFirst = false) {
  const [, dateText, timeText = "0:00"] = /^(\S+?)(?:(?:,? +|T)(.+))?$/.exec(text.trim()) ?? [];
  if (UNIX_TIME.test(dateText)) return new Date(Number(dateText.padEnd(13, "0"))).toISOString().replace(".000", "");
  const [, first, separator, second, third] = DATE.exec(dateText) ?? [];
  const [, hour, minute, seconds = "00", fraction = "", amOrPm, zone = "Z"] = TIME_OF_DAY.exec(timeText) ?? [];
  if (first === undefined || hour === undefined) return null;
  const [year, month, day] =
    first.length === 4
      ? [first, second, third]
      : isMonthFirst && separator !== "."
        ? [third, first, second]
        : [third, second, first];
  const fullYear = year.length === 2 ? Number(year) + (year < "70" ? 2000 : 1900) : Number(year);
  const date = new Date(Date.UTC(fullYear, month - 1, day));
  if (fullYear < 1000 || date.getUTCMonth() !== month - 1 || date.getUTCDate() !== Number(day)) return null;
  const hours = amOrPm ? (hour % 12) + (/p/i.test(amOrPm) ? 12 : 0) : hour;
  const offset = zone
    .replace(/utc/i, "Z")
    .replace(/^([+-]\d\d)(\d\d)$/, "$1:$2")
    .toUpperCase();
  const time = `${String(hours).padStart(2, "0")}:${minute}:${seconds}${fraction.replace(",", ".")}`;
  const dateTime = `${date.toISOString().slice(0, 10)}T${time}${offset}`;
  return Number.isNaN(Date.parse(dateTime)) ? null : dateTime;
}

/** Guess the role of each column. The roles are listed in csv_mapping.js. */
export function guessRoles(table) {
  const samples = table.names.map((_, column) => sampleValues(table, column));
  const numberParsers = detectNumberParsers(table);
  const types = table.names.map((name, column) => {
    const values = samples[column];
    const mostlyParses = parse => values.length > 0 && countParsable(values, parse) >= 0.8 * values.length;
    if (mostlyParses(text => parseDateTime(text) ?? parseDateTime(text, true))) {
      return guessMonthFirst(values) ? "time, month first" : "time";
    }
    if (!mostlyParses(numberParsers[column])) return "text";
    return /^lat(itude)?$/i.test(name) ? "latitude" : /^(lon|lng|long|longitude)$/i.test(name) ? "longitude" : "number";
  });
  const timeColumn = types.findIndex(isTimeRole);
  const hasObservations = timeColumn >= 0 && types.includes("number");
  const findColumn = (type, namePattern, accepts = _values => true) =>
    types.findIndex(
      (columnType, column) => columnType === type && namePattern.test(table.names[column]) && accepts(samples[column]),
    );
  const idColumn = findColumn(
    "number",
    ID_COLUMN,
    values =>
      values.every(value => /^\d+$/.test(value)) && (!hasObservations || 2 * new Set(values).size <= values.length),
  );
  const propertyColumn = hasObservations ? findColumn("text", PROPERTY_COLUMN) : -1;
  // Observations prefer the ID, because two sensors can share a room. Other tables read better with names.
  const nameColumn = [
    hasObservations ? idColumn : -1,
    findColumn("text", NAME_COLUMN),
    idColumn,
    types.findIndex((type, column) => type === "text" && column !== propertyColumn),
  ].find(column => column >= 0);
  return types.map((type, column) => {
    if (column === nameColumn) return "name";
    if (column === propertyColumn) return "property";
    if (hasObservations && type === "number" && COUNTER_COLUMN.test(table.names[column])) return "ignore";
    return isTimeRole(type) && column !== timeColumn ? "text" : type;
  });
}

/**
 * Guess whether dates have the month before the day.
 *
 * The criteria are, in order: more valid dates, the use of AM and PM, smaller steps between rows, the user's locale.
 */
function guessMonthFirst(values) {
  if (!values.some(value => /^\d{1,2}[-/]/.test(value))) return false;
  const [dayFirst, monthFirst] = [false, true].map(isMonthFirst =>
    values.map(value => parseDateTime(value, isMonthFirst)).filter(dateTime => dateTime !== null),
  );
  if (dayFirst.length !== monthFirst.length) return monthFirst.length > dayFirst.length;
  if (values.some(value => /[ap]m$/i.test(value))) return true;
  const sumOfSteps = times =>
    times.reduce((sum, time, index) => sum + (index && Math.abs(Date.parse(time) - Date.parse(times[index - 1]))), 0);
  const difference = sumOfSteps(monthFirst) - sumOfSteps(dayFirst);
  return difference === 0 ? new Intl.DateTimeFormat().formatToParts()[0].type === "month" : difference < 0;
}
