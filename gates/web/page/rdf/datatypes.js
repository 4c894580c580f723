// Validation of the lexical forms of XSD datatypes, with the same rules as triplewire.jsap.

import { XSD } from "./terms.js";

const DECIMAL = "[+-]?(\\d+(\\.\\d*)?|\\.\\d+)";
const FLOAT = `${DECIMAL}([eE][+-]?\\d+)?|[+-]?INF|NaN`;
const YEAR = "(?<year>-?([1-9]\\d{3,}|0\\d{3}))";
const MONTH = "(?<month>0[1-9]|1[0-2])";
const DAY = "(?<day>0[1-9]|[12]\\d|3[01])";
const DATE = `${YEAR}-${MONTH}-${DAY}`;
const TIME = "(([01]\\d|2[0-3]):[0-5]\\d:[0-5]\\d(\\.\\d+)?|24:00:00(\\.0+)?)";
const ZONE = "(Z|[+-]((0\\d|1[0-3]):[0-5]\\d|14:00))";
const MONTHS = "(\\d+Y)?(\\d+M)?";
const SECONDS = "(\\d+D)?(T(?=\\d)(\\d+H)?(\\d+M)?(\\d+(\\.\\d+)?S)?)?";
const signedRange = bits => [-(2n ** (bits - 1n)), 2n ** (bits - 1n) - 1n];
const unsignedRange = bits => [0n, 2n ** bits - 1n];
const INTEGER_RANGES = {
  integer: [-Infinity, Infinity],
  long: signedRange(64n),
  int: signedRange(32n),
  short: signedRange(16n),
  byte: signedRange(8n),
  unsignedLong: unsignedRange(64n),
  unsignedInt: unsignedRange(32n),
  unsignedShort: unsignedRange(16n),
  unsignedByte: unsignedRange(8n),
  nonNegativeInteger: [0, Infinity],
  positiveInteger: [1, Infinity],
  nonPositiveInteger: [-Infinity, 0],
  negativeInteger: [-Infinity, -1],
};
const PATTERNS_BY_DATATYPE = new Map(
  Object.entries({
    boolean: "true|false|1|0",
    decimal: DECIMAL,
    double: FLOAT,
    float: FLOAT,
    dateTime: `${DATE}T${TIME}${ZONE}?`,
    dateTimeStamp: `${DATE}T${TIME}${ZONE}`,
    date: `${DATE}${ZONE}?`,
    time: `${TIME}${ZONE}?`,
    gYear: `${YEAR}${ZONE}?`,
    gYearMonth: `${YEAR}-${MONTH}${ZONE}?`,
    gMonth: `--${MONTH}${ZONE}?`,
    gMonthDay: `--${MONTH}-${DAY}${ZONE}?`,
    gDay: `---${DAY}${ZONE}?`,
    duration: `-?P(?=.)${MONTHS}${SECONDS}`,
    yearMonthDuration: `-?P(?=.)${MONTHS}`,
    dayTimeDuration: `-?P(?=.)${SECONDS}`,
    hexBinary: "([0-9A-Fa-f]{2})*",
    ...Object.fromEntries(Object.keys(INTEGER_RANGES).map(name => [name, "[+-]?\\d+"])),
  }).map(([name, pattern]) => [XSD + name, new RegExp(`^(${pattern})$`)]),
);

/** Return whether a match of a datatype's pattern is a value: a day of its month, or an integer in its range. */
function isInRange(match, datatype) {
  const range = INTEGER_RANGES[datatype.slice(XSD.length)];
  if (range) return range[0] <= BigInt(match[0]) && BigInt(match[0]) <= range[1];
  const { year = "0", month, day } = match.groups ?? {};
  if (!month || !day) return true;
  const similarYear = 2000 + (Math.abs(Number(year.slice(-4))) % 400); // the calendar repeats after 400 years
  return Number(day) <= new Date(Date.UTC(similarYear, Number(month), 0)).getUTCDate();
}

/** Return `text` trimmed if it is valid for the datatype, or throw. For an unknown datatype, return it unchanged. */
export function validateLexicalForm(text, datatype) {
  const pattern = PATTERNS_BY_DATATYPE.get(datatype);
  if (pattern === undefined) return text;
  const match = pattern.exec(text.trim());
  if (match && isInRange(match, datatype)) return match[0];
  const hint = datatype.endsWith("Stamp") ? " (it needs a time zone)" : "";
  throw new Error(`${text || "an empty value"} is not an ${datatype.replace(XSD, "xsd:")}${hint}`);
}
