// The conversion of what the user types in place of a literal. Whatever the user has not touched stays as it is.

import { validateLexicalForm } from "../rdf/datatypes.js";
import { termText } from "../rdf/term_view.js";
import { XSD } from "../rdf/terms.js";
import { LOCAL_TIME_ZONE, formatDateTime } from "../ui/format.js";
import { restoreLineEnds } from "../ui/line_ends.js";

const ZONE = /(Z|[+-]\d\d:\d\d)$/;
const SHOWN_TIME = /^(\d{4}-\d\d-\d\d) +(\d\d:\d\d)(:\d\d)?(\.\d+)?(Z|[+-]\d\d:\d\d)?$/; // as `termText` writes it
const toDatatypes = names => names.map(name => XSD + name);
const DATE_TIME_TYPES = toDatatypes(["dateTime", "dateTimeStamp"]);
const ZONED_TYPES = [
  ...DATE_TIME_TYPES,
  ...toDatatypes(["date", "time", "gYear", "gYearMonth", "gMonth", "gMonthDay", "gDay"]),
];
const CLOCK_CHANGES_MS = [-3_600_000, -1_800_000, 1_800_000, 3_600_000];
// datatype: what the user must enter
const EXPECTED_INPUTS = new Map(
  [
    [["integer"], "a whole number"],
    [["decimal", "double", "float"], "a number such as 21.5"],
    [["dateTime", "dateTimeStamp"], "a time such as 2026-05-01T17:30:00Z"],
    [["date"], "a date such as 2026-05-01"],
    [["time"], "a time of day such as 17:30:00"],
    [["gYear"], "a year such as 2026"],
    [["gYearMonth"], "a month such as 2026-05"],
    [["duration", "dayTimeDuration"], "a duration such as PT15M"],
  ].flatMap(([names, text]) => names.map(name => [XSD + name, text])),
);

const findZone = ({ value, datatype }) => (ZONED_TYPES.includes(datatype) ? ZONE.exec(value)?.[0] : undefined);

/** Describe what can replace a literal, as in "a whole number". */
export function describeExpectedInput(literal) {
  const { datatype, "xml:lang": language } = literal;
  if (!datatype) return language ? `a text in the language “${language}”` : "a text";
  if (DATE_TIME_TYPES.includes(datatype)) {
    return findZone(literal)
      ? `${EXPECTED_INPUTS.get(datatype)}, or 2026-05-01 17:30 in your time zone, ${LOCAL_TIME_ZONE}`
      : "a time such as 2026-05-01 17:30";
  }
  return EXPECTED_INPUTS.get(datatype) ?? `a value of the type ${termText({ type: "uri", value: datatype })}`;
}

/** Return the lexical form for the text that the user has made of a literal's. Throw if the datatype forbids it. */
export function readInput(text, literal) {
  const edited = restoreLineEnds(literal.value, text);
  if (edited === literal.value) return edited;
  const lexicalForm = ZONED_TYPES.includes(literal.datatype) ? completeTime(edited.trim(), literal) : edited;
  try {
    return validateLexicalForm(lexicalForm, literal.datatype);
  } catch {
    const subject = text.trim() ? `“${text.trim()}”` : "an empty value";
    throw new Error(`Not saved: ${subject} is not ${describeExpectedInput(literal)}.`);
  }
}

/** Give a typed date or time the zone of the literal that it replaces, unless it has one. */
function completeTime(text, literal) {
  const zone = findZone(literal) ?? "";
  if (!DATE_TIME_TYPES.includes(literal.datatype)) return ZONE.test(text) ? text : text + zone;
  if (text === termText(literal)) return literal.value; // the page shows no fractions of a second
  const [isShownForm, date, minute, second = ":00", fraction = "", typedZone = ""] = SHOWN_TIME.exec(text) ?? [];
  if (isShownForm) {
    if (typedZone || !zone) return `${date}T${minute}${second}${fraction}${typedZone}`;
    const timestamp = parseLocalTime(`${date} ${minute}${second}`);
    const offsetMs = Date.parse(`${date}T00:00Z`) - Date.parse(`${date}T00:00${zone}`);
    return new Date(timestamp + offsetMs).toISOString().slice(0, -".000Z".length) + fraction + zone;
  }
  if (!zone || ZONE.test(text)) return text;
  // The field had the time in the literal's zone, but the table has it in the user's.
  if (Date.parse(text) !== Date.parse(text + zone) && !Number.isNaN(Date.parse(text + zone)))
    throw new Error(`Not saved: add the time zone, as in ${text}${zone}, or write a space for the T to use yours.`);
  return text + zone;
}

/** Convert a local time to milliseconds since 1970. Throw if the clocks show it never or twice. */
function parseLocalTime(text) {
  const timestamp = Date.parse(text.replace(" ", "T"));
  if (formatDateTime(timestamp) !== text) throw new Error(`Not saved: there is no ${text} in ${LOCAL_TIME_ZONE}.`);
  if (CLOCK_CHANGES_MS.some(change => formatDateTime(timestamp + change) === text))
    throw new Error(`Not saved: ${text} occurs twice in ${LOCAL_TIME_ZONE}. Add its offset, such as +01:00.`);
  return timestamp;
}
