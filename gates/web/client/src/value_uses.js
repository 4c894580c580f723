// How much of a value's term matters at its place in a template.

// These functions read only the characters of an argument, or make a term of them.
const TEXT_FUNCTION =
  /^(?:STR(?:LEN|STARTS|ENDS|BEFORE|AFTER|DT|LANG)?|[LU]CASE|SUBSTR|CONCAT|CONTAINS|REGEX|REPLACE|LANGMATCHES|[IU]RI|ENCODE_FOR_URI|MD5|SHA\d+)$/i;
const CAST = /^(?:xsd:|<http:\/\/www\.w3\.org\/2001\/XMLSchema#)/;
const NUMBER_FUNCTION = /^(?:ABS|ROUND|CEIL|FLOOR)$/i;
// These functions give their result the language of their first argument.
const LANGUAGE_KEEPING_FUNCTION = /^(?:[LU]CASE|SUBSTR|CONCAT|REPLACE|STRBEFORE|STRAFTER)$/i;
const PLAIN_TEXT_FUNCTION = /^(?:STR|LANG|GROUP_CONCAT|xsd:string)$/i;
const COMPARISON = /^(?:!?=|[<>])$/; // `<=` and `>=` are two tokens
const ARITHMETIC = /^[-+*/]$/;

/**
 * Classify the use of the value at `index` in an expression: "text" if only its characters count, "language" if its
 * language counts too, "cast" if its characters or its exact number count, "value" if an equal number gives the same
 * result, and otherwise "term". `openIndexes` are those of the open brackets, with the innermost last.
 */
export function classifyUse(tokens, index, openIndexes, isQuery) {
  return classifyOperand(tokens, index, index, openIndexes, isQuery);
}

/** Classify the use of the value or the call that reaches from the token `index` to the token `end`. */
function classifyOperand(tokens, index, end, openIndexes, isQuery) {
  const openIndex = openIndexes.at(-1);
  const [before, after, name] = [tokens[index - 1], tokens[end + 1], tokens[openIndex - 1]];
  if (COMPARISON.test(before)) {
    const operatorIndex = /^[<>]$/.test(tokens[index - 2]) ? index - 2 : index - 1;
    return classifyComparison(tokens, findOperandStart(tokens, operatorIndex - 1));
  }
  if (COMPARISON.test(after)) return classifyComparison(tokens, end + (tokens[end + 2] === "=" ? 3 : 2));
  if (/^IN$/i.test(name)) {
    const operatorIndex = /^NOT$/i.test(tokens[openIndex - 2]) ? openIndex - 2 : openIndex - 1;
    return classifyComparison(tokens, findOperandStart(tokens, operatorIndex - 1));
  }
  if (LANGUAGE_KEEPING_FUNCTION.test(name) && index === openIndex + 1) {
    const callEnd = findClosingBracket(tokens, openIndex);
    const use = classifyOperand(tokens, openIndex - 1, callEnd, openIndexes.slice(0, -1), isQuery);
    return use === "text" || use === "cast" ? "text" : "language";
  }
  if (TEXT_FUNCTION.test(name)) return "text";
  if (CAST.test(name)) return "cast";
  // An update can store the result of a calculation, whose datatype follows from those of its operands.
  const isCalculation = ARITHMETIC.test(before) || ARITHMETIC.test(after) || NUMBER_FUNCTION.test(name);
  return isCalculation && isQuery ? "value" : "term";
}

/** Classify the use of a value that is compared with the operand that starts at `start`. */
function classifyComparison(tokens, start) {
  let index = start;
  while (LANGUAGE_KEEPING_FUNCTION.test(tokens[index])) index += 2;
  return PLAIN_TEXT_FUNCTION.test(tokens[index]) ? "text" : "value";
}

/** Return the index of the bracket that closes the one at `openIndex`, or the end of the tokens. */
function findClosingBracket(tokens, openIndex) {
  let depth = 0;
  for (let index = openIndex; index < tokens.length; index++) {
    if (tokens[index] === "(") depth++;
    if (tokens[index] === ")") depth--;
    if (depth === 0) return index;
  }
  return tokens.length;
}

/** Return the index of the function's name if a call ends at `end`, and otherwise `end`. */
function findOperandStart(tokens, end) {
  let depth = 0;
  for (let index = end; index >= 0; index--) {
    if (tokens[index] === ")") depth++;
    if (tokens[index] === "(") depth--;
    if (depth === 0) return index === end ? end : index - 1;
  }
  return end;
}
