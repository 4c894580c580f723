// Forced bindings with several values. The variable stays in the query, and a VALUES block lists its values, in the
// same way as in triplewire.jsap.
//
//     WHERE { ... }          WHERE { VALUES ?v { term term } ... }
//     CONSTRUCT WHERE { }    the VALUES block follows the query
//     VALUES ?x { ?v }       the terms replace the variable, as they do after DESCRIBE
//     in a subselect         an error here, but supported on the command line

import { applyEdits, tokenize, upperText } from "../rdf/tokenizer.js";

const QUERY_FORMS = new Set(["SELECT", "ASK", "CONSTRUCT", "DESCRIBE"]);

/** Bind variables of a query to several values. `termLists` maps variable names to terms in SPARQL syntax. */
export function bindValueLists(sparql, termLists) {
  if (termLists.size === 0) return sparql;
  const tokens = tokenize(sparql);
  const { occurrences, whereIndex, form, isConstructWhere } = analyzeQuery(tokens);
  const edits = [];
  let valuesBlocks = "";
  for (const [name, terms] of termLists) {
    const uses = occurrences.filter(use => use.name === name);
    checkBindable(name, terms, uses, form);
    const inlined = uses.filter(use => use.isInValuesData || (form === "DESCRIBE" && whereIndex === null));
    for (const { index } of inlined) edits.push([tokens[index].start, tokens[index].end, terms.join(" ")]);
    if (inlined.length < uses.length) valuesBlocks += ` VALUES ?${name} { ${terms.join(" ")} }`;
  }
  if (valuesBlocks && whereIndex !== null) {
    if (upperText(tokens[whereIndex + 1]) === "SELECT") {
      throw new Error("this page cannot bind several values in a query that consists of a subselect");
    }
    const offset = isConstructWhere ? tokens.at(-1).end : tokens[whereIndex].end;
    edits.push([offset, offset, isConstructWhere ? valuesBlocks : `${valuesBlocks} `]);
  }
  return applyEdits(sparql, edits);
}

function checkBindable(name, terms, uses, form) {
  if (terms.some(term => term.startsWith("_:")))
    throw new Error(`${name}: a blank node cannot be one of several values`);
  if (uses.some(use => use.isAssigned)) throw new Error(`cannot bind ?${name}: the text assigns it`);
  if (uses.some(use => use.isInSubselect))
    throw new Error(`?${name} occurs in a subselect, where this page supports only one value`);
  if (!form) throw new Error(`${name}: an update takes one value at a time`);
}

/** Find the query's form, each occurrence of a variable, and the index of the brace that opens the WHERE group. */
function analyzeQuery(tokens) {
  const occurrences = [];
  const subselectDepths = [];
  let whereIndex = null;
  let form = "";
  let depth = 0;
  let valuesPart = ""; // "variables" after VALUES, and "data" inside its braces
  let hasTemplate = false;
  tokens.forEach((token, index) => {
    const text = token.kind === "word" ? upperText(token) : token.text;
    const previous = upperText(tokens[index - 1]);
    if (token.kind === "variable") {
      occurrences.push({
        name: token.text.slice(1),
        index,
        isInSubselect: subselectDepths.length > 0,
        isInValuesData: valuesPart === "data",
        isAssigned: valuesPart === "variables" || previous === "AS",
      });
    } else if (token.kind === "word") {
      if (text === "SELECT" && depth > 0) subselectDepths.push(depth);
      else if (depth === 0 && QUERY_FORMS.has(text)) form = text;
      if (text === "VALUES") valuesPart = "variables";
    } else if (text === "{") {
      if (depth === 0 && valuesPart === "" && form === "CONSTRUCT" && previous === "CONSTRUCT") hasTemplate = true;
      else if (depth === 0 && valuesPart === "") whereIndex ??= index;
      if (valuesPart === "variables") valuesPart = "data";
      depth += 1;
    } else if (text === "}") {
      depth -= 1;
      valuesPart = "";
      if (subselectDepths.at(-1) > depth) subselectDepths.pop();
    }
  });
  return { occurrences, whereIndex, form, isConstructWhere: form === "CONSTRUCT" && !hasTemplate };
}
