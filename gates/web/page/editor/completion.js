// Autocompletion for the SPARQL editor: variables, classes, properties, resources, histories, prefixes and keywords.
// Accepting a term also inserts the declaration of its prefix, unless the broker has that prefix.

import { selectRows } from "../api/broker.js";
import { buildLabelQuery } from "../data/resource_search_queries.js";
import { languageRank } from "../rdf/labels.js";
import {
  abbreviateIri,
  choosePrefix,
  isValidIri,
  knownPrefixes,
  prefixesByNamespace,
  splitIri,
  usablePrefixes,
} from "../rdf/prefixes.js";
import { findVariables, tokenize } from "../rdf/tokenizer.js";
import { limitText } from "../ui/format.js";
import { getClassProperties, getResourceProperties, getVocabulary } from "./dataset_vocabulary.js";
import { fetchHistoryNames, fetchHistoryProperties, isHistoryIri } from "./history_vocabulary.js";
import { FUNCTIONS, KEYWORDS } from "./keywords.js";
import { describePosition } from "./pattern_position.js";

const MAX_TERM_OPTIONS = 300;
const MAX_RESOURCE_OPTIONS = 30;
const MAX_TERMS_ABOVE_RESOURCES = 5;
const MAX_SUBJECT_CLASSES = 3;
const MIN_SEARCH_BYTES = 3; // in UTF-8, so that one Chinese character is enough
const SEARCH_DELAY_MS = 200;
const SEARCH_TIMEOUT_MS = 10_000;

/** Return the word before the cursor, or null if nothing should be completed there. */
function findWord(context) {
  const word = context.matchBefore(/[?$]?[\p{L}\p{M}\p{N}_.-]*:?[\p{L}\p{M}\p{N}_.-]*|<[^<>\s]*/u);
  if (word === null || (word.from === word.to && !context.explicit)) return null;
  const text = context.state.doc.toString();
  const previous = tokenize(text).findLast(({ start }) => start < word.from);
  const isInString = previous?.kind === "string" && previous.end > word.from;
  const isInComment = text
    .slice(previous?.end ?? 0, word.from)
    .split("\n")
    .at(-1)
    .includes("#");
  return isInString || isInComment ? null : word;
}

/** Return the completions at the cursor, except for resources. This is a completion source for CodeMirror. */
export async function completeSparql(context) {
  const word = findWord(context);
  if (word === null) return null;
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
  const position = describePosition(text, word, prefixes);
  const { expectedKind } = position;
  const termOptions = findTermOptions(await fetchTerms(position), word.text, expectedKind, prefixes);
  if (/[:<]/.test(word.text)) return { from: word.from, options: termOptions, filter: false };
  const syntaxOptions = [
    ...[...prefixes].map(([name, iri]) => ({ label: `${name}:`, detail: iri })),
    ...KEYWORDS.map(label => ({ label, type: "keyword" })),
    ...FUNCTIONS.map(label => ({ label, type: "function", apply: `${label}(` })),
  ];
  const typed = word.text.toLowerCase();
  const matches = syntaxOptions.filter(({ label }) => label.toLowerCase().startsWith(typed));
  // A semicolon can also precede a keyword such as FILTER, so terms that the dataset lacks stay below the keywords.
  const { likely = [], other = [] } = Object.groupBy(termOptions, option =>
    option.type === expectedKind && (option.isUsed || precedingTokens.at(-1).text !== ";") ? "likely" : "other",
  );
  const otherTerms = expectedKind === "resource" ? other.slice(0, MAX_TERMS_ABOVE_RESOURCES) : other;
  return { from: word.from, options: [...likely, ...matches, ...(typed ? otherTerms : [])], filter: false };
}

/**
 * Return the resources with a label that contains the word at the cursor. An underscore stands for a space.
 *
 * This search reads all labels. It is therefore a completion source of its own, for which the other does not wait.
 */
export async function completeResources(context) {
  const word = findWord(context);
  if (word === null || /^[?$<]|^_:|^[\d.-]*$/.test(word.text)) return null;
  const text = context.state.doc.toString();
  const prefixes = usablePrefixes(text);
  const [name, prefix] = word.text.split(":").reverse();
  const namespace = prefix === undefined ? "" : (prefixes.get(prefix) ?? knownPrefixes().get(prefix));
  const searchText = name.replaceAll("_", " ").trim();
  if (namespace === undefined || new TextEncoder().encode(searchText).length < MIN_SEARCH_BYTES) return null;
  if (describePosition(text, word, prefixes).expectedKind !== "resource") return null;
  const mayBeKeyword = [...KEYWORDS, "TRUE", "FALSE"].some(keyword => keyword.startsWith(word.text.toUpperCase()));
  if (mayBeKeyword && !context.explicit) return null;
  const condition = namespace ? `STRSTARTS(STR(?resource), ${JSON.stringify(namespace)})` : "true";
  const rows = await searchUntilEdit(context, buildLabelQuery(searchText, condition));
  const options = [...Map.groupBy(rows, ({ resource }) => resource.value)]
    .filter(([iri]) => isValidIri(iri))
    .slice(0, MAX_RESOURCE_OPTIONS)
    .map(([iri, matches]) => createResourceOption(iri, matches, prefixes));
  return { from: word.from, options, filter: false };
}

/** Fetch the rows of a query after a pause in typing. Return no rows if it fails, or if the user types on. */
async function searchUntilEdit(context, sparql) {
  const controller = new AbortController();
  context.addEventListener("abort", () => controller.abort(), { onDocChange: true });
  await new Promise(resolve => setTimeout(resolve, SEARCH_DELAY_MS));
  const signal = AbortSignal.any([controller.signal, AbortSignal.timeout(SEARCH_TIMEOUT_MS)]);
  return selectRows(sparql, signal).catch(() => []);
}

/** Fetch the terms to choose from at a position, as a map from IRI to term. */
async function fetchTerms({ expectedKind, serviceIri, subjectIri, classIris }) {
  if (expectedKind === "service") return fetchHistoryNames();
  if (expectedKind === "property" && isHistoryIri(serviceIri)) return fetchHistoryProperties(serviceIri);
  const [vocabulary, ownProperties] = await Promise.all([
    getVocabulary(),
    expectedKind === "property" ? listOwnProperties(subjectIri, classIris) : [],
  ]);
  return addOwnProperties(vocabulary, ownProperties);
}

/** Return the IRIs of the properties that a subject has, or that the instances of its classes have. */
async function listOwnProperties(subjectIri, classIris) {
  const lists = await Promise.all([
    ...classIris.slice(0, MAX_SUBJECT_CLASSES).map(getClassProperties),
    subjectIri ? getResourceProperties(subjectIri) : [],
  ]);
  return [...new Set(lists.flat())];
}

/** Copy a vocabulary, and give some properties a `priority`, which is highest for the first. */
function addOwnProperties(vocabulary, iris) {
  const terms = new Map(vocabulary);
  iris.forEach((iri, index) => {
    terms.set(iri, { iri, count: 0, label: "", ...terms.get(iri), kind: "property", priority: iris.length - index });
  });
  return terms;
}

/** Rank the terms that match the typed text: the subject's own properties, those of the expected kind, and the rest. */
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
    const fit = (term.priority ? 8 : 0) + (term.kind === expectedKind ? 4 : 0);
    scored.push({ score: fit + (isUsed(term) ? 2 : 0) + (name.startsWith(searchText) ? 1 : 0), term });
  }
  const priority = ({ term }) => term.priority ?? 0;
  scored.sort((a, b) => b.score - a.score || priority(b) - priority(a) || b.term.count - a.term.count);
  return scored.slice(0, MAX_TERM_OPTIONS).map(({ term }) => createTermOption(term, declared));
}

const isUsed = ({ count, priority }) => count > 0 || priority > 0;

/** Build the completion of a class or a property. */
function createTermOption(term, declared) {
  const { iri, kind, count, label } = term;
  const [namespace, localName] = splitIri(iri);
  const prefix = /^[\p{L}\p{N}_][\p{L}\p{N}_-]*$/u.test(localName) ? choosePrefix(namespace, declared) : null;
  const text = prefix === null ? `<${iri}>` : `${prefix}:${localName}`;
  const detail = [label && label !== localName && label, count && count.toLocaleString("en")]
    .filter(Boolean)
    .join(", ");
  return { label: text, type: kind, detail, apply: insertTerm(text, prefix, namespace), isUsed: isUsed(term) };
}

/** Build the completion of a resource. It gets no new prefix, because each resource can have its own namespace. */
function createResourceOption(iri, matches, declared) {
  const [{ label }] = matches.toSorted((a, b) => languageRank(a.label) - languageRank(b.label));
  const name = abbreviateIri(iri, prefixesByNamespace(declared));
  const text = name ?? `<${iri}>`;
  const apply = insertTerm(text, name?.split(":")[0] ?? null, splitIri(iri)[0]);
  return { label: limitText(label.value), type: "resource", detail: text, apply };
}

/** Return the function that inserts a term and, if needed, the declaration of its prefix. */
function insertTerm(text, prefix, namespace) {
  return (view, _, from, to) => {
    const isUsable = prefix === null || usablePrefixes(view.state.doc.toString()).has(prefix);
    const declaration = isUsable ? "" : `PREFIX ${prefix}: <${namespace}>\n`;
    const changes = [{ from, to, insert: text }, ...(declaration ? [{ from: 0, insert: declaration }] : [])];
    view.dispatch({
      changes,
      selection: { anchor: from + declaration.length + text.length },
      userEvent: "input.complete",
    });
  };
}
