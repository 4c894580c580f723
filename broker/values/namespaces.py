"""IRIs of the standard RDF vocabularies, and of other stores."""

RDF = "http://www.w3.org/1999/02/22-rdf-syntax-ns#"
RDFS = "http://www.w3.org/2000/01/rdf-schema#"
OWL = "http://www.w3.org/2002/07/owl#"
SHACL = "http://www.w3.org/ns/shacl#"
XSD = "http://www.w3.org/2001/XMLSchema#"
XSD_STRING = f"{XSD}string"

STANDARD_PREFIXES = {"rdf": RDF, "rdfs": RDFS, "owl": OWL, "xsd": XSD}

# The names by which Jena, RDF4J and GraphDB refer to the default graph, or to a union of graphs.
VIRTUAL_GRAPH_PREFIXES = (
    "urn:x-arq:",
    "http://www.openrdf.org/schema/sesame#nil",
    "http://rdf4j.org/schema/rdf4j#nil",
    "http://www.ontotext.com/",
)
# The histories that SERVICE reads, and the properties of that clause.
HISTORY = "urn:triplewire:history:"
