// Abbreviation of IRIs to prefixed names, such as ex:kitchen, with the prefixes of a query and the common ones.

import { COMMON_PREFIXES } from "./common_vocabularies.js";

// A local name that needs no escapes
const LOCAL_NAME = /^(?:[\p{L}\p{N}_]|%[0-9A-F]{2})(?:(?:[\p{L}\p{N}_.-]|%[0-9A-F]{2})*(?:[\p{L}\p{N}_-]|%[0-9A-F]{2}))?$/iu;

/** Return a map from namespace to prefix. `declared` maps prefixes to namespaces, and overrides the common prefixes. */
export function prefixesByNamespace(declared = new Map()) {
  return new Map([...COMMON_PREFIXES, ...declared].map(([prefix, namespace]) => [namespace, prefix]));
}

const DEFAULT_PREFIXES = prefixesByNamespace();

/** Split an IRI into [namespace, local name]. */
export function splitIri(iri) {
  const end = Math.max(iri.lastIndexOf("#"), iri.lastIndexOf("/"), /^urn:/i.test(iri) ? iri.lastIndexOf(":") : -1) + 1;
  return [iri.slice(0, end), iri.slice(end)];
}

/** Return an IRI as a prefixed name, or null if it cannot be abbreviated. */
export function abbreviateIri(iri, prefixes = DEFAULT_PREFIXES) {
  const [namespace, localName] = splitIri(iri);
  const prefix = prefixes.get(namespace);
  return prefix !== undefined && LOCAL_NAME.test(localName) ? `${prefix}:${localName}` : null;
}

/** Return an IRI in SPARQL syntax, as a prefixed name if possible. */
export const formatIri = (iri, prefixes = DEFAULT_PREFIXES) => abbreviateIri(iri, prefixes) ?? `<${iri}>`;

/** Return the declared or common prefix of a namespace, or derive an unused one from its last segment. */
export function choosePrefix(namespace, declared = new Map()) {
  const existing = [...declared, ...COMMON_PREFIXES].find(([, iri]) => iri === namespace);
  if (existing) return existing[0];
  const lastSegment = namespace.replace(/[#/:]+$/, "").split(/[/:#]/).at(-1).replace(/\.\w+$/, "");
  const stem = lastSegment.toLowerCase().replace(/[^a-z0-9]+/g, "").replace(/^\d+/, "").slice(0, 12) || "ns";
  let prefix = stem;
  for (let suffix = 2; declared.has(prefix) || COMMON_PREFIXES.has(prefix); suffix += 1) prefix = stem + suffix;
  return prefix;
}
