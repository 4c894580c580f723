// Keeps MINUS working when a variable that its two sides share is replaced by a term.
//
// MINUS removes only solutions that share a variable with its right side (SPARQL 1.1, 18.5). So both sides get one back:
//
//     A MINUS { B }      A VALUES ?v { term } MINUS { VALUES ?v { term } { B } }

import { upperText } from "../rdf/tokenizer.js";

/** Return the insertions, as { start, end, text }, for the result of `scanTokens` and a map from names to terms. */
export function listMinusEdits(tokens, terms) {
  const edits = [];
  const groups = [{ names: new Set() }]; // the open braces, each with the replaced variables in its patterns so far
  const insert = (offset, text) => edits.push({ start: offset, end: offset, text });
  tokens.forEach((token, index) => {
    if (token.kind === "variable" && token.parenDepth === 0 && terms.has(token.text.slice(1)))
      groups.at(-1).names.add(token.text.slice(1));
    if (token.text === "{") groups.push({ names: new Set(), keyword: tokens[index - 1], brace: token });
    if (token.text !== "}" || groups.length === 1) return;
    const { names, keyword, brace } = groups.pop();
    const outerNames = groups.at(-1).names;
    if (upperText(keyword) === "MINUS") {
      const sharedName = [...names].find(name => outerNames.has(name));
      if (!sharedName) return;
      const values = `VALUES ?${sharedName}${keyword.aliasSuffix} { ${terms.get(sharedName)} }`;
      insert(keyword.start, values);
      insert(brace.end, `${values} {`);
      insert(token.start, "}");
    } else if (upperText(keyword) !== "EXISTS") {
      for (const name of names) outerNames.add(name);
    }
  });
  return edits;
}
