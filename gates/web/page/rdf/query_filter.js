// Adding a condition on one result column to the text of a query. The user types values as the table shows them.

import { validateLexicalForm } from "./datatypes.js";
import { cachedLabelProperty } from "./labels.js";
import { formatIri, invertPrefixes, isValidIri, usablePrefixes } from "./prefixes.js";
import { termToNumber } from "./terms.js";
import { tokenize, upperText } from "./tokenizer.js";

const XSD_DATE_TIME = "http://www.w3.org/2001/XMLSchema#dateTime";
const TYPED_TIME = /^(\d{4}-\d\d-\d\d)(?:[ T](\d\d?:\d\d)(:\d\d)?(\.\d+)?)? ?(Z|[+-]\d\d:\d\d)?$/;
const NUMBER = /^[+-]?(\d+(\.\d*)?|\.\d+)(e[+-]?\d+)?$/i;
const GROUPING_KEYWORD = /^(GROUP|COUNT|SUM|AVG|MIN|MAX|SAMPLE|GROUP_CONCAT)$/i;

/**
 * Add a condition on a variable to a query, as a FILTER, or for an aggregate as HAVING.
 *
 * `sampleTerm` is one of the variable's values, and determines the comparison. Throw if `value` does not fit it.
 */
export function addFilter(sparql, variable, operator, value, sampleTerm) {
  const tokens = tokenizeWithDepth(sparql);
  const [open, close] = ["{", "}"].map(brace => tokens.findIndex(({ text, depth }) => text === brace && depth === 0));
  if (open < 0 || close < 0) throw new Error("the query has no WHERE block to add a filter to");
  const [head, tail] = [tokens.slice(0, open), tokens.slice(close + 1)];
  const prefixes = invertPrefixes(usablePrefixes(sparql));
  const condition = buildCondition(expandAlias(sparql, head, variable), operator, value, sampleTerm, iri =>
    formatIri(iri, prefixes),
  );
  const separator = sparql.includes("\n") ? "\n" : " ";
  const outerTokens = [...head, ...tail];
  if (findAlias(outerTokens, variable) >= 0 && outerTokens.some(({ text }) => GROUPING_KEYWORD.test(text))) {
    const next = tail.findIndex(({ text, depth }) => depth === 0 && /^(ORDER|LIMIT|OFFSET|VALUES)$/i.test(text));
    const { end } = tokens[close + (next < 0 ? tail.length : next)];
    const keyword = tail.some(token => upperText(token) === "HAVING") ? " " : `${separator}HAVING`;
    return `${sparql.slice(0, end)}${keyword}(${condition})${sparql.slice(end)}`;
  }
  const body = sparql.slice(tokens[open].end, tokens[close].start);
  const patterns = upperText(tokens[open + 1]) === "SELECT" ? ` {${body}}` : body.trimEnd();
  return `${sparql.slice(0, tokens[open].end)}${patterns}${separator}  FILTER(${condition})${separator}${sparql.slice(tokens[close].start)}`;
}

/** Tokenize a query, and give each token the number of braces and parentheses around it. */
function tokenizeWithDepth(sparql) {
  let depth = 0;
  return tokenize(sparql).map(token => {
    if (/^[)}]$/.test(token.text)) depth -= 1;
    const result = { ...token, depth };
    if (/^[({]$/.test(token.text)) depth += 1;
    return result;
  });
}

/** Return the index of the AS that defines a variable, or -1. */
const findAlias = (tokens, name) =>
  tokens.findIndex((token, index) => upperText(token) === "AS" && tokens[index + 1]?.text.slice(1) === name);

/** Return the expression that SELECT assigns to a variable, because FILTER and HAVING do not see such variables. */
function expandAlias(sparql, tokens, name) {
  const end = findAlias(tokens, name);
  if (end < 0) return `?${name}`;
  const start = tokens.slice(0, end).findLastIndex(({ depth }) => depth === 0);
  const parts = tokens
    .slice(start + 1, end)
    .map(
      (token, index) =>
        sparql.slice(tokens[start + index].end, token.start) +
        (token.kind === "variable" ? expandAlias(sparql, tokens.slice(0, start), token.text.slice(1)) : token.text),
    );
  return `(${parts.join("")})`;
}

function buildCondition(expression, operator, value, sampleTerm, writeIri) {
  const datatype = sampleTerm?.datatype;
  if (datatype?.startsWith(XSD_DATE_TIME)) return compareTime(expression, operator, value, sampleTerm, writeIri);
  if (operator !== "contains" && termToNumber(sampleTerm) !== null) {
    if (/^[\d.\s-]+,[\d,.\s]+$/.test(value)) throw new Error("write the number without a comma, as in 1000 or 21.5");
    // The digits stay as they are typed, because a JavaScript number would round a long one.
    if (!NUMBER.test(value.trim())) throw new Error(`${value || "an empty value"} is not a number`);
    return `${expression} ${operator} ${value.trim().replace(/\.$/, "")}`;
  }
  if (operator !== "contains" && datatype) {
    return `${expression} ${operator} ${JSON.stringify(validateLexicalForm(value, datatype))}^^${writeIri(datatype)}`;
  }
  const quoted = JSON.stringify(value);
  const compare = text =>
    operator === "contains" ? `CONTAINS(LCASE(${text}), LCASE(${quoted}))` : `${text} ${operator} ${quoted}`;
  if (sampleTerm?.type !== "uri" || isValidIri(value)) return compare(`STR(${expression})`);
  const byName = compare(
    operator === "contains" ? `STR(${expression})` : `REPLACE(STR(${expression}), "^.*[#/:]", "")`,
  );
  const labelProperty = cachedLabelProperty(sampleTerm.value);
  if (!labelProperty || !expression.startsWith("?")) return byName;
  const pattern = `${expression} ${writeIri(labelProperty)} ?_label`;
  const byLabel = `EXISTS { { ${pattern} } UNION { GRAPH ?_graph { ${pattern} } } FILTER(${compare("STR(?_label)")}) }`;
  return ["<", ">"].includes(operator) ? byLabel : `${byName} || ${byLabel}`;
}

/** Compare with a local time. A time equals all instants of the day, minute or second that was typed. */
function compareTime(expression, operator, value, sampleTerm, writeIri) {
  const hasZone = /(Z|[+-]\d\d:\d\d)$/.test(sampleTerm.value); // other times are shown as they are stored
  const [, day, minute, second, fraction, zone = hasZone ? "" : "Z"] = TYPED_TIME.exec(value.trim()) ?? [];
  const start = new Date(`${day}T${minute?.padStart(5, "0") ?? "00:00"}${second ?? ":00"}${fraction ?? ""}${zone}`);
  if (!day || Number.isNaN(start.getTime()) || !new Date(day).toISOString().startsWith(day)) {
    throw new Error(`${value || "an empty value"} is not a time such as 2026-05-01 17:30`);
  }
  const end = minute
    ? new Date(start.getTime() + (fraction ? 1 : second ? 1000 : 60_000))
    : new Date(`${day}T24:00:00${zone}`);
  const literal = date =>
    `"${date.toISOString().replace(/(\.000)?Z/, hasZone ? "Z" : "")}"^^${writeIri(XSD_DATE_TIME)}`;
  if (operator === ">" && second) return `${expression} >= ${literal(end)}`; // the table hides fractions of a second
  if (["<", ">"].includes(operator)) return `${expression} ${operator} ${literal(start)}`;
  return `${expression} >= ${literal(start)} && ${expression} < ${literal(end)}`;
}
