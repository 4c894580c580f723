// Abbreviation of IRIs to prefixed names, such as ex:kitchen, with the prefixes of a query and the known ones.
//
// A text's own declarations come first, and then the broker's prefixes, which need no declaration. The prefixes of
// files that were imported in this browser, and after them the common ones, are only suggestions for other names.

import { loadValue, saveValue } from "../ui/storage.js";
import { COMMON_PREFIXES } from "./common_vocabularies.js";
import { declaredPrefixes } from "./tokenizer.js";

// A local name that needs no escapes
const LOCAL_NAME =
  /^(?!.*[ªµº²³¹¼½¾])(?:[\p{L}\p{N}_]|%[0-9A-F]{2})(?:(?:[\p{L}\p{N}_.-]|%[0-9A-F]{2})*(?:[\p{L}\p{N}_-]|%[0-9A-F]{2}))?$/iu;
const PREFIX_NAME = /^[a-z]([\w.-]*[\w-])?$/i;
const ABSOLUTE_IRI = /^[a-z][a-z\d+.-]*:[^<>"{}|^`\\\x00-\x20]*$/i;
const FIXED_PREFIXES = new Set(["rdf", "rdfs", "xsd", "owl"]); // a file cannot redefine these
const STORAGE_KEY = "prefixes";
const MAX_REMEMBERED_PREFIXES = 300;

let brokerPrefixes = new Map();
let knownPrefixCache = null;
addEventListener("storage", () => {
  knownPrefixCache = null;
}); // another window may have imported a file

/** Return whether a text is an absolute IRI that can stand between angle brackets. */
export const isValidIri = text => ABSOLUTE_IRI.test(text);

const canRemember = ([prefix, namespace]) =>
  PREFIX_NAME.test(prefix) && !FIXED_PREFIXES.has(prefix) && isValidIri(namespace);
const loadRememberedPrefixes = () => Object.entries(loadValue(STORAGE_KEY) ?? {}).filter(canRemember);

/** Return a map from each known prefix to its namespace. */
export const knownPrefixes = () =>
  (knownPrefixCache ??= override([...COMMON_PREFIXES, ...loadRememberedPrefixes()], brokerPrefixes));

/** Replace the broker's prefixes by [[prefix, namespace], ...]. */
export function setBrokerPrefixes(entries) {
  brokerPrefixes = new Map(entries);
  knownPrefixCache = null;
}

export const isBrokerPrefix = prefix => brokerPrefixes.has(prefix);

/** Return a map from prefix to namespace, for the prefixes that a text can use without a further declaration. */
export const usablePrefixes = sparql => override(brokerPrefixes, declaredPrefixes(sparql));

/** Merge two tables of prefixes. The preferred ones come last, so that they also win in `invertPrefixes`. */
const override = (prefixes, preferred) =>
  new Map([...[...prefixes].filter(([prefix]) => !preferred.has(prefix)), ...preferred]);

/** Convert a map from prefix to namespace into one from namespace to prefix. */
export const invertPrefixes = prefixes => new Map([...prefixes].map(([prefix, namespace]) => [namespace, prefix]));

/** Add [[prefix, namespace], ...] to the known prefixes. The latest namespace of a prefix wins. */
export function rememberPrefixes(declarations) {
  const entries = [...loadRememberedPrefixes(), ...declarations.filter(canRemember)];
  saveValue(STORAGE_KEY, Object.fromEntries(entries.slice(-MAX_REMEMBERED_PREFIXES)));
  knownPrefixCache = null;
}

/** Return a map from namespace to prefix. `declared` maps prefixes to namespaces, and overrides the known prefixes. */
export function prefixesByNamespace(declared = new Map()) {
  return invertPrefixes(override(knownPrefixes(), declared));
}

/** Split an IRI into [namespace, local name]. */
export function splitIri(iri) {
  const end = Math.max(iri.lastIndexOf("#"), iri.lastIndexOf("/"), /^urn:/i.test(iri) ? iri.lastIndexOf(":") : -1) + 1;
  return [iri.slice(0, end), iri.slice(end)];
}

/** Return an IRI as a prefixed name, or null if it cannot be abbreviated. */
export function abbreviateIri(iri, prefixes = prefixesByNamespace()) {
  const [namespace, localName] = splitIri(iri);
  const prefix = prefixes.get(namespace);
  return prefix !== undefined && LOCAL_NAME.test(localName) ? `${prefix}:${localName}` : null;
}

/** Return an IRI in SPARQL syntax, as a prefixed name if possible. */
export const formatIri = (iri, prefixes = prefixesByNamespace()) => abbreviateIri(iri, prefixes) ?? `<${iri}>`;

/**
 * Return a map from each IRI that shares its local name with another, as brick:Space and rec:Space do, to its prefix.
 *
 * With `derivesPrefixes`, a namespace without a known prefix gets one. That suits a few classes, but not any resources.
 */
export function findDistinguishingPrefixes(iris, derivesPrefixes = false) {
  const known = prefixesByNamespace();
  const declared = new Map();
  const prefixesByIri = new Map();
  for (const namesakes of Map.groupBy(new Set(iris), iri => splitIri(iri)[1]).values()) {
    if (namesakes.length === 1) continue;
    for (const iri of namesakes) {
      const [namespace] = splitIri(iri);
      const prefix = derivesPrefixes ? choosePrefix(namespace, declared) : known.get(namespace);
      declared.set(prefix, namespace);
      prefixesByIri.set(iri, prefix);
    }
  }
  return prefixesByIri;
}

/** Return the declared or known prefix of a namespace, or derive an unused one from its last segment. */
export function choosePrefix(namespace, declared = new Map()) {
  const existing = prefixesByNamespace(declared).get(namespace);
  if (existing !== undefined) return existing;
  const lastSegment = namespace
    .replace(/(?<![#/:])[#/:]+$/, "")
    .split(/[/:#]/)
    .at(-1)
    .replace(/\.\w+$/, "");
  const stem =
    lastSegment
      .toLowerCase()
      .replace(/[^a-z0-9]+/g, "")
      .replace(/^\d+/, "")
      .slice(0, 12) || "ns";
  let prefix = stem;
  for (let suffix = 2; declared.has(prefix) || knownPrefixes().has(prefix); suffix += 1) prefix = stem + suffix;
  return prefix;
}
