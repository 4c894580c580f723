// Validation of the lexical forms of XSD datatypes, with the same rules as triplewire.jsap.

import { INTEGER_TYPES, XSD } from "./terms.js";

const DECIMAL = "[+-]?(\\d+(\\.\\d*)?|\\.\\d+)";
const FLOAT = `${DECIMAL}([eE][+-]?\\d+)?|[+-]?INF|NaN`;
const DATE = "-?\\d{4,}-(0[1-9]|1[0-2])-(0[1-9]|[12]\\d|3[01])";
const TIME = "(([01]\\d|2[0-3]):[0-5]\\d:[0-5]\\d(\\.\\d+)?|24:00:00)";
const ZONE = "(Z|[+-]\\d\\d:[0-5]\\d)";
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
    ...Object.fromEntries(INTEGER_TYPES.map(name => [name, "[+-]?\\d+"])),
  }).map(([name, pattern]) => [XSD + name, new RegExp(`^(${pattern})$`)]),
);

/** Return `text` trimmed if it is valid for the datatype, or throw. For an unknown datatype, return it unchanged. */
export function validateLexicalForm(text, datatype) {
  const pattern = PATTERNS_BY_DATATYPE.get(datatype);
  if (pattern === undefined) return text;
  if (pattern.test(text.trim())) return text.trim();
  const hint = datatype.endsWith("Stamp") ? " (it needs a time zone)" : "";
  throw new Error(`${text || "an empty value"} is not an ${datatype.replace(XSD, "xsd:")}${hint}`);
}
