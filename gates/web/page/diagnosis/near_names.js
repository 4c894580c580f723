// The search for IRIs in the data that resemble one in a query.

import { splitIri, usablePrefixes } from "../rdf/prefixes.js";
import { declaredPrefixes, tokenize } from "../rdf/tokenizer.js";
import { RDF_TYPE, inAnyGraph, isIri } from "./probe.js";
import { excerpt, spellTerm } from "./query_text.js";

const MAX_CANDIDATES = 5_000;
const MAX_SUGGESTIONS = 3;
const MAX_TYPOS = 2;

const normalizedName = iri => splitIri(iri)[1].toLowerCase().replace(/[-_]/g, "");

/** Find an IRI of a triple pattern that the data lacks, and suggest similar ones. */
export async function checkNames(probe, { terms: [subject, predicate, object], predicates }) {
  const places = [
    ...predicates.map(term => [term, "?s ?name ?o"]),
    [object, predicate.text === RDF_TYPE ? "?s a ?name" : "?s ?p ?name"],
    [subject, "?name ?p ?o"],
  ];
  for (const [term, pattern] of places.filter(([{ text }]) => isIri(text))) {
    const uses = predicates.includes(term)
      ? `?s ${term.text} ?o`
      : `{ ${term.text} ?p ?o } UNION { ?s ?p ${term.text} }`;
    if ((await probe.matches(inAnyGraph(uses), "")) !== false) continue;
    const iri = term.text.slice(1, -1);
    const names = await findNearNames(probe, iri, pattern);
    return {
      title: `${excerpt(probe.sparql, term)} does not occur in the data${predicates.includes(term) ? " as a property" : ""}`,
      text: names.length
        ? "The data has a similar name. Names must match exactly, including their case and namespace."
        : `No similar name was found. The full IRI is ${term.text}.`,
      fixes: names.map(name => createNameFix(probe.sparql, term, name)),
    };
  }
  return null;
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
