// Autocompletion for the SPARQL editor: variables, classes, properties, prefixes and keywords.
// Accepting a class or property also inserts the declaration of its prefix, unless the broker has that prefix.

import { getVocabulary } from "./dataset_vocabulary.js";
import { FUNCTIONS, KEYWORDS } from "./keywords.js";
import { choosePrefix, knownPrefixes, splitIri, usablePrefixes } from "../rdf/prefixes.js";
import { findVariables, tokenize } from "../rdf/tokenizer.js";

const MAX_TERM_OPTIONS = 300;

/** Return the completions at the cursor. This is a completion source for CodeMirror. */
export async function completeSparql(context) {
  const word = context.matchBefore(/[?$]?[\p{L}\p{N}_.-]*:?[\p{L}\p{N}_.-]*|<[^<>\s]*/u);
  if (word === null || (word.from === word.to && !context.explicit)) return null;
  const text = context.state.doc.toString();
  const sigil = word.text.match(/^[?$]/)?.[0];
  if (sigil) {
    const names = findVariables(text).filter(name => sigil + name !== word.text);
    return { from: word.from, options: names.map(name => ({ label: sigil + name, type: "variable" })) };
  }
  const precedingTokens = tokenize(text.slice(0, word.from));
  if (/^PREFIX$/i.test(precedingTokens.at(-1)?.text)) {
    const options = [...knownPrefixes()].map(([name, iri]) => ({
      label: `${name}:`,
      detail: iri,
      apply: `${name}: <${iri}>`,
    }));
    return { from: word.from, options };
  }
  if (context.state.sliceDoc(word.from - 1, word.from) === "@") return null;
  const prefixes = usablePrefixes(text);
  const expectedKind = findExpectedKind(precedingTokens);
  const termOptions = findTermOptions(await getVocabulary(), word.text, expectedKind, prefixes);
  if (/[:<]/.test(word.text)) return { from: word.from, options: termOptions, filter: false };
  const syntaxOptions = [
    ...[...prefixes].map(([name, iri]) => ({ label: `${name}:`, detail: iri })),
    ...KEYWORDS.map(label => ({ label, type: "keyword" })),
    ...FUNCTIONS.map(label => ({ label, type: "function", apply: `${label}(` })),
  ];
  const typed = word.text.toLowerCase();
  const matches = syntaxOptions.filter(({ label }) => label.toLowerCase().startsWith(typed));
  // A semicolon can also precede a keyword such as FILTER, so terms that the dataset lacks stay below the keywords.
  const { likely = [], other = [] } = Object.groupBy(termOptions, ({ type, isUsed }) =>
    type === expectedKind && (isUsed || precedingTokens.at(-1).text !== ";") ? "likely" : "other",
  );
  return { from: word.from, options: [...likely, ...matches, ...(typed ? other : [])], filter: false };
}

/** Return "class" or "property" if such a term must follow some tokens, and otherwise null. */
function findExpectedKind(tokens) {
  const openBrackets = [];
  for (const { text } of tokens) {
    if (text === "{" || text === "(") openBrackets.push(text);
    if (text === "}" || text === ")") openBrackets.pop();
    if (/^SELECT$/i.test(text)) openBrackets.splice(-1, 1, text); // a subquery has its patterns in further braces
  }
  if (openBrackets.at(-1) !== "{") return null;
  const { kind, text } = tokens.at(-1);
  if (text === "a" || text === "rdf:type") return "class";
  const followsSubject = ["variable", "iri", "pname"].includes(kind) && /^[.{})]$/.test(tokens.at(-2).text);
  return followsSubject || /^[;[/|^]$/.test(text) ? "property" : null;
}

/** Rank the terms that match the typed text: those of the expected kind first, and then by frequency. */
function findTermOptions(terms, typed, expectedKind, declared) {
  const isFullIri = typed.startsWith("<");
  const prefix = !isFullIri && typed.includes(":") ? typed.slice(0, typed.indexOf(":")) : null;
  const searchText = typed.slice(isFullIri ? 1 : typed.indexOf(":") + 1).toLowerCase();
  const namespace = prefix === null ? null : (declared.get(prefix) ?? knownPrefixes().get(prefix));
  const scored = [];
  for (const term of terms.values()) {
    const [termNamespace, localName] = splitIri(term.iri);
    const name = localName.toLowerCase();
    if (isFullIri ? !term.iri.toLowerCase().startsWith(searchText) : namespace && termNamespace !== namespace) continue;
    if (prefix !== null && !namespace && choosePrefix(termNamespace, declared) !== prefix) continue;
    if (!isFullIri && !name.includes(searchText) && !term.label.toLowerCase().includes(searchText)) continue;
    const fitsPosition = term.kind === expectedKind;
    scored.push({ score: (fitsPosition ? 4 : 0) + (term.count ? 2 : 0) + (name.startsWith(searchText) ? 1 : 0), term });
  }
  scored.sort((a, b) => b.score - a.score || b.term.count - a.term.count);
  return scored.slice(0, MAX_TERM_OPTIONS).map(({ term }) => createTermOption(term, declared));
}

/** Build the completion that inserts a term and, if needed, the declaration of its prefix. */
function createTermOption({ iri, kind, count, label }, declared) {
  const [namespace, localName] = splitIri(iri);
  const prefix = /^[\p{L}\p{N}_][\p{L}\p{N}_-]*$/u.test(localName) ? choosePrefix(namespace, declared) : null;
  const text = prefix === null ? `<${iri}>` : `${prefix}:${localName}`;
  const detail = [label && label !== localName && label, count && count.toLocaleString("en")]
    .filter(Boolean)
    .join(", ");
  const apply = (view, _, from, to) => {
    const isUsable = prefix === null || usablePrefixes(view.state.doc.toString()).has(prefix);
    const declaration = isUsable ? "" : `PREFIX ${prefix}: <${namespace}>\n`;
    const changes = [{ from, to, insert: text }, ...(declaration ? [{ from: 0, insert: declaration }] : [])];
    view.dispatch({
      changes,
      selection: { anchor: from + declaration.length + text.length },
      userEvent: "input.complete",
    });
  };
  return { label: text, type: kind, detail, apply, isUsed: count > 0 };
}
