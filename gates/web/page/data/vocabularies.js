// The distinction between the user's things and the ontologies that describe them.
//
// An ontology also has individuals, such as Brick's tags and QUDT's units, which only their namespaces tell from data.

const W3C = "http://www.w3.org/";
const [RDF, RDFS, OWL, SHACL] = ["1999/02/22-rdf-syntax-ns#", "2000/01/rdf-schema#", "2002/07/owl#", "ns/shacl#"].map(
  path => W3C + path,
);
// A regular expression for both JavaScript and SPARQL.
const VOCABULARY_IRI = `^https?://(${[
  "www.w3.org/",
  "brickschema.org/schema/([0-9.]+/)?Brick",
  "w3id.org/rec",
  "qudt.org/",
  "saref.etsi.org/",
  "data.ashrae.org/",
  "schema.org/",
  "purl.org/dc/",
  "xmlns.com/foaf/",
].join("|")})`;
const SCHEMA_TERM = new RegExp(
  `^(${RDF}(Property|List|first|rest)$|${RDFS}(Class|Datatype|sub|domain|range)|${OWL}(?!sameAs|Thing)|${SHACL})`,
);

/** Return whether a resource is defined by a well-known ontology. */
export const isVocabularyIri = iri => new RegExp(VOCABULARY_IRI).test(iri);

/** Write the SPARQL expression that corresponds to `isVocabularyIri`. */
export const writeVocabularyTest = variable => `REGEX(STR(${variable}), "${VOCABULARY_IRI}")`;

/** Write the SPARQL expression that says whether a class is one of RDF, RDFS, OWL or SHACL themselves. */
export const writeSchemaClassTest = variable => `REGEX(STR(${variable}), "^(${[RDF, RDFS, OWL, SHACL].join("|")})")`;

/** Return whether a class or a property serves to define ontologies, as owl:Class and rdfs:subClassOf do. */
export const isSchemaTerm = iri => SCHEMA_TERM.test(iri);
