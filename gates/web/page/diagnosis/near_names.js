// The search for the IRIs of a query that the data lacks, and for those in the data that resemble them.

import { splitIri, usablePrefixes } from "../rdf/prefixes.js";
import { declaredPrefixes, tokenize } from "../rdf/tokenizer.js";
import { inAnyGraph } from "./probe.js";
import { excerpt, spellTerm } from "./query_text.js";

const MAX_CANDIDATES = 5_000;
const MAX_SUGGESTIONS = 3;
const MAX_TYPOS = 2;

const normalizedName = iri => splitIri(iri)[1].toLowerCase().replace(/[-_]/g, "");

const asProperty = term => `{ ?s ${term} ?o }`;
const asResource = term => `{ ${term} ?p ?o } UNION { ?s ?p ${term} }`;
const asAnyTerm = term => `${asResource(term)} UNION ${asProperty(term)}`;

/** For each role of a name: the pattern for the uses of an IRI, and the one for the names that could replace it. */
const PATTERNS_BY_ROLE = {
  property: [asProperty, asProperty("?name")],
  class: [asResource, "?s a ?name"],
  resource: [asResource, asResource("?name")],
  value: [term => `${asAnyTerm(term)} UNION { GRAPH ${term} { ?s ?p ?o } }`, asAnyTerm("?name")],
};

/** Return those of the outline's `names` that no graph has. */
export async function findMissingNames(probe) {
  const missingNames = [];
  for (const name of probe.outline.names) {
    const [writeUses] = PATTERNS_BY_ROLE[name.role];
    const uses = writeUses(name.text);
    if ((await probe.matches(inAnyGraph(uses), "")) !== false) continue;
    // Some of the broker's own graphs match only where a query names them.
    const namesGraph = name.graph || probe.outline.dataset;
    if (namesGraph && (await probe.matches(name.graph ? `GRAPH ${name.graph} { ${uses} }` : uses)) !== false) continue;
    missingNames.push(name);
  }
  return missingNames;
}

/** Return the finding for a result of `findMissingNames`, which suggests similar names. */
export async function explainMissingName(probe, name) {
  const [, candidatePattern] = PATTERNS_BY_ROLE[name.role];
  const nearNames = await findNearNames(probe, name.text.slice(1, -1), candidatePattern);
  return {
    name: name.text,
    title: `${excerpt(probe.sparql, name)} does not occur in the data${name.role === "property" ? " as a property" : ""}`,
    text: nearNames.length
      ? "The data has a similar name. Names must match exactly, including their case and namespace."
      : `No similar name was found. The full IRI is ${name.text}.`,
    fixes: nearNames.map(iri => createNameFix(probe.sparql, name, iri)),
  };
}

async function findNearNames(probe, iri, pattern) {
  const fetchNames = async condition =>
    (
      (await probe.values(
        "name",
        `{ SELECT DISTINCT ?name { ${inAnyGraph(pattern)} } } FILTER(isIRI(?name) && ${condition})`,
        MAX_CANDIDATES,
        "",
      )) ?? []
    ).map(term => term.value);
  const candidates = await fetchNames("true");
  if (candidates.length === MAX_CANDIDATES) {
    // A single typo leaves one half of the name intact.
    const name = [...splitIri(iri)[1].toLowerCase()];
    for (const half of [name.slice(0, name.length >> 1), name.slice(name.length >> 1)]) {
      candidates.push(...(await fetchNames(`CONTAINS(LCASE(STR(?name)), ${JSON.stringify(half.join(""))})`)));
    }
  }
  return rankNearNames(iri, [...new Set(candidates)]);
}

/** Return the candidates that are nearest to an IRI, if any is near enough. */
function rankNearNames(iri, candidates) {
  const name = normalizedName(iri);
  const allowedTypos = Math.min(MAX_TYPOS, Math.floor(name.length / 3));
  const scores = candidates.map(candidate => {
    if (splitIri(candidate)[0].slice(0, -1) + splitIri(candidate)[1] === iri) return 0; // the prefix lacks its # or /
    const typos = editDistance(name, normalizedName(candidate));
    return typos > allowedTypos ? Infinity : typos + (splitIri(candidate)[0] === splitIri(iri)[0] ? 0 : 0.5);
  });
  const bestScore = Math.min(...scores);
  return candidates
    .filter((_, index) => scores[index] === bestScore && bestScore < Infinity)
    .sort()
    .slice(0, MAX_SUGGESTIONS);
}

/** Count the insertions, deletions, substitutions and swaps between two texts. The count is exact up to MAX_TYPOS. */
function editDistance(a, b, budget = MAX_TYPOS) {
  if (a === b) return 0;
  if (budget === 0 || Math.abs(a.length - b.length) > budget) return Infinity;
  let start = 0;
  while (a[start] === b[start]) start += 1;
  const edits = [
    [1, 0],
    [0, 1],
    [1, 1],
  ];
  if (a[start] === b[start + 1] && a[start + 1] === b[start]) edits.push([2, 2]);
  return (
    1 +
    Math.min(...edits.map(([skipA, skipB]) => editDistance(a.slice(start + skipA), b.slice(start + skipB), budget - 1)))
  );
}

/** Replace each use of a name, or the declaration of its prefix if the typo is there. */
function createNameFix(sparql, term, iri) {
  const [prefix, localName] = excerpt(sparql, term).split(":");
  const declared = declaredPrefixes(sparql).get(prefix);
  const [namespace, correctName] = splitIri(iri);
  if (declared && localName === correctName && editDistance(declared, namespace) <= MAX_TYPOS) {
    return {
      label: `Use PREFIX ${prefix}: <${namespace}>`,
      sparql: sparql.replaceAll(`<${declared}>`, () => `<${namespace}>`),
    };
  }
  const name = spellTerm(sparql, { type: "uri", value: iri });
  const prefixes = usablePrefixes(sparql);
  const expand = text => text.replace(/^([^:<]*):(.*)/, (_, start, rest) => `<${prefixes.get(start)}${rest}>`);
  const uses = tokenize(sparql).filter(({ text }) => text === excerpt(sparql, term) || expand(text) === term.text);
  const corrected = uses.reduceRight((text, { start, end }) => text.slice(0, start) + name + text.slice(end), sparql);
  return uses.length > 0 ? { label: `Use ${name}`, sparql: corrected } : null;
}
