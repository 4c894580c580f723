"""The vocabulary of RML and R2RML. Their namespaces use the same local names and are treated as one.

`http://w3id.org/rml/` is the community group's namespace. `http://semweb.mmlab.be/ns/rml#`, R2RML's and the
others are older. The properties that each kind of node may have are listed here, so that a misspelled
property is an error and is not silently ignored. Properties from other namespaces are treated as comments.
"""

from __future__ import annotations

from typing import TypeAlias

from pyoxigraph import BlankNode, Literal, NamedNode

RmlTerm: TypeAlias = NamedNode | BlankNode | Literal

CSVW = "http://www.w3.org/ns/csvw#"
RML = "http://w3id.org/rml/"
_EQUIVALENT_RML_NAMESPACES = (
    RML,
    "http://semweb.mmlab.be/ns/rml#",
    "http://www.w3.org/ns/r2rml#",
    "http://semweb.mmlab.be/ns/ql#",
    "http://semweb.mmlab.be/ns/fnml#",
    "http://semweb.mmlab.be/ns/rml-target#",
)

_RML_EXPRESSION_PROPERTIES = {"reference", "column", "template", "constant"}
_TERM_MAP_PROPERTIES = _RML_EXPRESSION_PROPERTIES | {"termType"}
_OBJECT_MAP_PROPERTIES = _TERM_MAP_PROPERTIES | {
    "datatype",
    "datatypeMap",
    "language",
    "languageMap",
    "inverseExpression",
}
TRIPLES_MAP_PROPERTIES = {"logicalSource", "logicalTable", "subjectMap", "subject", "predicateObjectMap"}
"""Properties that only a triples map has."""

ALLOWED_PROPERTIES_BY_NODE_KIND: dict[str, set[str]] = {
    "triples map": TRIPLES_MAP_PROPERTIES | {"baseIRI"},
    "logical source": {"source", "referenceFormulation", "iterator", "tableName", "sqlVersion"},
    "source": {"path", "root", "null", "encoding", "compression", "csvw:url", "csvw:dialect", "csvw:null"},
    "dialect": {"csvw:delimiter", "csvw:quoteChar", "csvw:encoding", "csvw:header"},
    "subject map": _TERM_MAP_PROPERTIES | {"class", "graph", "graphMap", "inverseExpression"},
    "predicate-object map": {"predicate", "predicateMap", "object", "objectMap", "graph", "graphMap"},
    "predicate map": _TERM_MAP_PROPERTIES,
    "graph map": _TERM_MAP_PROPERTIES,
    "object map": _OBJECT_MAP_PROPERTIES | {"parentTriplesMap", "joinCondition"},
    "language map": _TERM_MAP_PROPERTIES,
    "datatype map": _TERM_MAP_PROPERTIES,
    "join condition": {"child", "parent", "childMap", "parentMap"},
    "join map": _RML_EXPRESSION_PROPERTIES,
    "join function": {"functionValue", "termType"},
    "function call": {"predicateObjectMap", "logicalSource"},
    "function parameter": {"predicate", "predicateMap", "objectMap"},
    "function argument": _TERM_MAP_PROPERTIES | {"parentTermMap"},
}

UNSUPPORTED_PROPERTIES: dict[str, str] = {
    "functionValue": "functions can't be called",
    "functionExecution": "functions can't be called",
    "gather": "containers and collections can't be made",
    "gatherAs": "containers and collections can't be made",
    "logicalTarget": "quads all go to one destination, not to targets",
    "query": "database queries can't be run: export the rows to a file",
    "sqlQuery": "database queries can't be run: export the rows to a file",
    "subjectMapping": "RDF-star terms can't be made",
    "quotedTriplesMap": "RDF-star terms can't be made",
    "viewOn": "logical views can't be read",
}

IGNORED_PROPERTIES = frozenset({"inverseExpression", "sqlVersion"})
"""Properties that are only hints for databases (R2RML 7.7)."""


def rml_local_name(iri: str) -> str | None:
    """Return the local name of an RML or R2RML IRI, `csvw:name` for a CSVW IRI, and None for any other IRI."""
    for namespace in _EQUIVALENT_RML_NAMESPACES:
        if iri.startswith(namespace):
            return iri.removeprefix(namespace)
    if iri.startswith(CSVW):
        return f"csvw:{iri.removeprefix(CSVW)}"
    return None
