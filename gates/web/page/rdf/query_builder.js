// Generation of readable queries from the dataset's statistics, for users who do not know SPARQL or are learning it.

import { COMMON_PREFIXES } from "./common_vocabularies.js";
import { formatIri, splitIri } from "./prefixes.js";
import { termToNumber, termToTimestamp } from "./terms.js";
import { tokenize, upperText, usedPrefixes } from "./tokenizer.js";

const RDF_TYPE = "http://www.w3.org/1999/02/22-rdf-syntax-ns#type";
const MAX_COLUMNS = 8;
const MAX_ROWS = 5000;

/**
 * Build a query for the instances of a class, with a column for each mostly single-valued property.
 *
 * The third argument is the result of `fetchClassProperties`.
 */
export function buildClassQuery(classIri, totalInstances, { properties, sampleSize }, graph = null) {
  const namer = new VariableNamer();
  const subject = namer.nameFor(classIri);
  const columns = properties
    .filter(({ iri, instanceCount, valueCount }) => iri !== RDF_TYPE && valueCount <= 1.5 * instanceCount)
    .slice(0, MAX_COLUMNS)
    .map(property => ({ ...property, name: namer.nameFor(property.iri) }))
    .sort((a, b) => columnRank(a) - columnRank(b));
  const required = columns.filter(({ instanceCount }) => instanceCount === sampleSize);
  const optional = columns.filter(({ instanceCount }) => instanceCount < sampleSize);
  const timeColumn = required.find(({ example }) => termToTimestamp(example) !== null);
  const patterns = [
    `?${subject} a ${formatIri(classIri)}${required.map(({ iri, name }) => ` ;\n    ${formatIri(iri)} ?${name}`).join("")} .`,
    ...optional.map(({ iri, name }) => `OPTIONAL { ?${subject} ${formatIri(iri)} ?${name} }`),
  ];
  const projection = [subject, ...columns.map(({ name }) => name)].map(name => `?${name}`).join(" ");
  const modifiers = (timeColumn ? `\nORDER BY DESC(?${timeColumn.name})` : "") + limitClause(totalInstances);
  return withDeclarations(`SELECT ${projection}\nWHERE {\n${formatPatterns(patterns, graph)}\n}${modifiers}`);
}

/** Build a query for the subjects and values of a property. */
export function buildPropertyQuery(iri, tripleCount, graph = null) {
  const name = new VariableNamer().nameFor(iri);
  const patterns = formatPatterns([`?thing ${formatIri(iri)} ?${name} .`], graph);
  return withDeclarations(`SELECT ?thing ?${name}\nWHERE {\n${patterns}\n}${limitClause(tripleCount)}`);
}

const limitClause = rowCount => (rowCount > MAX_ROWS ? `\nLIMIT ${MAX_ROWS}` : "");

/** Indent patterns, and wrap them in GRAPH if a graph is given. */
function formatPatterns(patterns, graph) {
  if (!graph) return patterns.map(pattern => `  ${pattern}`).join("\n");
  return `  GRAPH <${graph}> {\n${patterns.map(pattern => `    ${pattern.replaceAll("\n", "\n  ")}`).join("\n")}\n  }`;
}

/** Rank a column for display: resources and strings first, then times, then numbers. */
const columnRank = ({ example }) => (termToNumber(example) !== null ? 2 : termToTimestamp(example) !== null ? 1 : 0);

const withDeclarations = sparql => prefixDeclarations(findUndeclaredPrefixes(sparql)) + sparql;

/** Return PREFIX declarations for those of the given prefixes that are common ones. */
export const prefixDeclarations = prefixes => prefixes.filter(prefix => COMMON_PREFIXES.has(prefix))
  .map(prefix => `PREFIX ${prefix}: <${COMMON_PREFIXES.get(prefix)}>\n`).join("");

/** Return the prefixes that a text uses but does not declare. A declaration counts even before its IRI is typed. */
export function findUndeclaredPrefixes(sparql) {
  const tokens = tokenize(sparql);
  const declared = new Set(tokens.flatMap((token, index) => (
    upperText(token) === "PREFIX" && tokens[index + 1]?.kind === "pname" ? [tokens[index + 1].text.slice(0, -1)] : [])));
  return [...usedPrefixes(sparql)].filter(prefix => !declared.has(prefix));
}

/** Add a FILTER on a variable to a query. `sampleTerm` is one of the variable's values, and determines the comparison. */
export function addFilter(sparql, variable, operator, value, sampleTerm) {
  const quoted = JSON.stringify(value);
  let condition = `CONTAINS(LCASE(STR(?${variable})), LCASE(${quoted}))`;
  if (operator !== "contains") {
    const isNumeric = termToNumber(sampleTerm) !== null;
    if (isNumeric && (value.trim() === "" || !Number.isFinite(Number(value)))) {
      throw new Error(`${value || "an empty value"} is not a number`);
    }
    const operand = isNumeric ? Number(value) : sampleTerm?.datatype ? `${quoted}^^<${sampleTerm.datatype}>` : quoted;
    condition = `${sampleTerm?.type === "uri" ? "STR" : ""}(?${variable}) ${operator} ${operand}`.replace(/^\((\?\w+)\)/u, "$1");
  }
  let depth = 0;
  for (const token of tokenize(sparql)) {
    if (token.text === "{") depth += 1;
    if (token.text === "}") depth -= 1;
    if (token.text !== "}" || depth !== 0) continue;
    const head = sparql.slice(0, token.start);
    const lineBreak = head.includes("\n") ? "\n" : "";
    return `${head.replace(/\s+$/, "")}${lineBreak}  FILTER(${condition})${lineBreak || " "}${sparql.slice(token.start)}`;
  }
  throw new Error("the query has no WHERE block to add a filter to");
}

/** Generator of unique, readable variable names from the local names of IRIs. */
class VariableNamer {
  usedNames = new Set();

  nameFor(iri) {
    const localName = splitIri(iri)[1].replace(/[^\p{L}\p{N}_]+/gu, "_").replace(/^[\d_]+|_+$/g, "") || "value";
    const stem = localName[0].toLowerCase() + localName.slice(1);
    let name = stem;
    for (let suffix = 2; this.usedNames.has(name); suffix += 1) name = stem + suffix;
    this.usedNames.add(name);
    return name;
  }
}
