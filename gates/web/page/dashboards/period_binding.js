// Applies a fixed period to SPARQL that was written for a range until now.
//
// No duration in place of ?_range could give `?t > NOW() - ?_range` an end. So the whole comparison is replaced.

import { XSD } from "../rdf/terms.js";
import { applyEdits, findVariables, tokenize, upperText } from "../rdf/tokenizer.js";

/** The variable that holds the length of the dashboard's time range, as an xsd:duration. */
export const RANGE_VARIABLE = "_range";
const RANGE_START = ["NOW", "(", ")", "-"]; // followed by the variable
// Any other neighbor is an operator that makes the comparison's operand part of a longer expression.
const TOKENS_BEFORE = new Set(["(", "&", "|", ","]);
const TOKENS_AFTER = new Set([")", "&", "|", ",", "AS"]);

const serializeTime = time => `"${new Date(time).toISOString()}"^^<${XSD}dateTime>`;

/**
 * Replace each `?t > NOW() - ?_range` by a test of whether ?t is in a period, [start, end].
 *
 * Throw if the text still has both NOW() and ?_range, because it would then cover another time than the period.
 */
export function bindPeriod(sparql, [start, end]) {
  const tokens = tokenize(sparql);
  const edits = [];
  tokens.forEach((token, index) => {
    const operand = findComparedVariable(tokens, index);
    if (!operand) return;
    const test = `(${operand.text} >= ${serializeTime(start)} && ${operand.text} < ${serializeTime(end)})`;
    edits.push([operand.start, token.end, test]);
  });
  const boundText = applyEdits(sparql, edits);
  if (findVariables(boundText).includes(RANGE_VARIABLE) && tokenize(boundText).map(upperText).includes("NOW"))
    throw new Error(`To follow a fixed period, compare a time in this form: FILTER(?t > NOW() - ?${RANGE_VARIABLE})`);
  return boundText;
}

/** Return the token ?t if `?t > NOW() - ?_range`, or the same with >=, ends at an index. Otherwise return null. */
function findComparedVariable(tokens, index) {
  if (tokens[index].kind !== "variable" || tokens[index].text.slice(1) !== RANGE_VARIABLE) return null;
  const nowIndex = index - RANGE_START.length;
  const signIndex = nowIndex - (tokens[nowIndex - 1]?.text === "=" ? 2 : 1);
  const isComparison =
    RANGE_START.every((text, offset) => upperText(tokens[nowIndex + offset]) === text) &&
    tokens[signIndex]?.text === ">" &&
    tokens[signIndex - 1]?.kind === "variable" &&
    TOKENS_BEFORE.has(tokens[signIndex - 2]?.text) &&
    TOKENS_AFTER.has(upperText(tokens[index + 1]));
  return isComparison ? tokens[signIndex - 1] : null;
}
