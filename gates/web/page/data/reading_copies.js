// The second place of a reading's value. An import writes a value as the observation's sosa:hasSimpleResult, and again
// in the quantity that is its sosa:hasResult. A correction of either must change both.

const SOSA = "http://www.w3.org/ns/sosa/";
const HAS_RESULT = `<${SOSA}hasResult>`;
const SIMPLE_RESULT = `<${SOSA}hasSimpleResult>`;
const QUANTITY_VALUES = [
  "<http://qudt.org/schema/qudt/numericValue>",
  "<http://qudt.org/schema/qudt/value>",
  "<http://qudt.org/1.1/schema/qudt#numericValue>",
];

/**
 * Write patterns for a subject and a property in SPARQL syntax. Return null if the property has no copies.
 *
 * @returns { copies, sharing }. `copies` binds ?holder and ?property to the other places of the value. `sharing`, if
 *   present, matches if ?holder also belongs to another reading.
 */
export function writeCopyPatterns(subject, property) {
  if (QUANTITY_VALUES.includes(property))
    return { copies: `?holder ${HAS_RESULT} ${subject} VALUES ?property { ${SIMPLE_RESULT} }` };
  if (property !== SIMPLE_RESULT) return null;
  return {
    copies: `${subject} ${HAS_RESULT} ?holder VALUES ?property { ${QUANTITY_VALUES.join(" ")} }`,
    sharing: `?other ${HAS_RESULT} ?holder FILTER(?other != ${subject})`,
  };
}
