// Recognition of a column of years.
//
// The datatype xsd:gYear settles it. A number or a string such as 1850 may as well be a count or a room. So those are
// years only if the query also says so: by the variable's name, by the property that binds it, or by its expression.

import { XSD } from "../rdf/terms.js";
import { tokenize, upperText } from "../rdf/tokenizer.js";
import { listWords } from "./columns.js";

const YEAR_WORDS = /^(year|yr|decade|date|born|died|built|founded|created|issued|published|jahr|annee|anno|ano|jaar)$/;
const AMOUNT_WORDS = /^(count|sum|avg|total|per)$/; // as in COUNT(?year) and ?visitsPerYear
const YEAR = /^(-?\d{1,4})(Z|[+-]\d\d:\d\d)?$/;
const [MIN_USUAL_YEAR, MAX_USUAL_YEAR] = [1000, 2200];
const MIN_USUAL_SHARE = 0.8;

/** Return the year in a literal of any datatype, or null. */
export function readYear(term) {
  const match = term?.type === "literal" && YEAR.exec(term.value);
  return match ? Number(match[1]) : null;
}

/** Return the first variable that holds years, if any. */
export function findYearVariable(variables, rows, sparql = "") {
  const tokens = tokenize(sparql);
  return variables.find(name => {
    const datatype = rows.find(row => row[name])?.[name].datatype;
    const words = [name, ...listSources(tokens, name)].flatMap(listWords);
    const isNamedYear = words.some(word => YEAR_WORDS.test(word)) && !words.some(word => AMOUNT_WORDS.test(word));
    if (datatype !== `${XSD}gYear` && !isNamedYear) return false;
    const terms = rows.map(row => row[name]).filter(Boolean);
    return terms.length > 0 && terms.filter(isLikelyYear).length >= MIN_USUAL_SHARE * terms.length;
  });
}

function isLikelyYear(term) {
  const year = readYear(term);
  return year !== null && (term.datatype === `${XSD}gYear` || (year >= MIN_USUAL_YEAR && year <= MAX_USUAL_YEAR));
}

/** Return the local names of the properties that bind a variable, and the tokens of the expressions that do. */
export function listSources(tokens, name) {
  return tokens.flatMap((token, index) => {
    if (token.kind !== "variable" || token.text.slice(1) !== name) return [];
    const previous = tokens[index - 1];
    if (upperText(previous) === "AS") return listExpression(tokens, index - 1);
    return ["pname", "iri"].includes(previous?.kind) ? [previous.text.split(/[:/#]/).at(-1)] : [];
  });
}

/** Return the texts of the tokens from the opening parenthesis up to the keyword AS at `end`. */
function listExpression(tokens, end) {
  let start = end;
  for (let depth = 1; start > 0 && depth > 0; ) {
    start -= 1;
    if (tokens[start].text === ")") depth += 1;
    if (tokens[start].text === "(") depth -= 1;
  }
  return tokens.slice(start, end).map(({ text }) => text);
}

/** Return whether a query selects the first rows by something other than the year, such as the ten busiest years. */
export function isRanking(sparql, yearVariable) {
  const tokens = tokenize(sparql);
  const modifiers = tokens.slice(tokens.findLastIndex(({ text }) => text === "}") + 1);
  const orderIndex = modifiers.findIndex(token => upperText(token) === "ORDER");
  if (orderIndex < 0 || !modifiers.some(token => upperText(token) === "LIMIT")) return false;
  const [firstKey] = modifiers.slice(orderIndex + 2).filter(token => !/^(ASC|DESC|\()$/.test(upperText(token)));
  return upperText(firstKey) !== "YEAR" && firstKey.text.slice(1) !== yearVariable;
}

/** Return the greatest number of years that divides all distances between some years: 10 for decades. */
export function findYearStep(years) {
  const findDivisor = (a, b) => (b === 0 ? a : findDivisor(b, a % b));
  return years.reduce((step, year) => findDivisor(step, Math.abs(year - years[0])), 0) || 1;
}
