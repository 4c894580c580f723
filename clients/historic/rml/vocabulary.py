"""The words of RML and R2RML: namespaces with the same names, read as one.

`http://w3id.org/rml/` is the community group's; `http://semweb.mmlab.be/ns/rml#` with R2RML's and others came before it.  What a node may say is
listed here, so that a misspelt word is an error and not a triple that nobody looks at; words of other namespaces are comments.
"""

from __future__ import annotations

from typing import TypeAlias

from pyoxigraph import BlankNode, Literal, NamedNode

Term: TypeAlias = NamedNode | BlankNode | Literal

CSVW = "http://www.w3.org/ns/csvw#"
RML = "http://w3id.org/rml/"
_SAME = (
    RML,
    "http://semweb.mmlab.be/ns/rml#",
    "http://www.w3.org/ns/r2rml#",
    "http://semweb.mmlab.be/ns/ql#",
    "http://semweb.mmlab.be/ns/fnml#",
    "http://semweb.mmlab.be/ns/rml-target#",
)

_EXPRESSION = {"reference", "column", "template", "constant"}
_TERM = _EXPRESSION | {"termType"}
_OBJECT = _TERM | {"datatype", "datatypeMap", "language", "languageMap", "inverseExpression"}
OF_TRIPLES_MAPS = {"logicalSource", "logicalTable", "subjectMap", "subject", "predicateObjectMap"}
"""What only a triples map says."""

PROPERTIES: dict[str, set[str]] = {
    "triples map": OF_TRIPLES_MAPS | {"baseIRI"},
    "logical source": {
        "source",
        "referenceFormulation",
        "iterator",
        "tableName",
        "sqlQuery",
        "query",
        "sqlVersion",
    },
    "source": {"path", "root", "null", "encoding", "compression", "csvw:url", "csvw:dialect", "csvw:null"},
    "dialect": {"csvw:delimiter", "csvw:quoteChar", "csvw:encoding", "csvw:header"},
    "subject map": _TERM | {"class", "graph", "graphMap", "inverseExpression"},
    "predicate-object map": {"predicate", "predicateMap", "object", "objectMap", "graph", "graphMap"},
    "predicate map": _TERM,
    "graph map": _TERM,
    "object map": _OBJECT | {"parentTriplesMap", "joinCondition"},
    "language map": _TERM,
    "datatype map": _TERM,
    "join condition": {"child", "parent", "childMap", "parentMap"},
    "join map": _EXPRESSION,
}

UNSUPPORTED: dict[str, str] = {
    "functionValue": "functions can't be called",
    "functionExecution": "functions can't be called",
    "gather": "containers and collections can't be made",
    "gatherAs": "containers and collections can't be made",
    "logicalTarget": "quads all go to one destination, not to targets",
    "query": "queries of databases can't be asked: export the rows to a file",
    "sqlQuery": "queries of databases can't be asked: export the rows to a file",
    "subjectMapping": "RDF-star terms can't be made",
    "quotedTriplesMap": "RDF-star terms can't be made",
    "viewOn": "logical views can't be read",
}

IGNORED = frozenset({"inverseExpression", "sqlVersion"})
"""Hints for databases (R2RML 7.7)."""


def word(iri: str) -> str | None:
    """The local name of a word of RML or R2RML, `csvw:name` of one of CSVW, None of all else."""
    for namespace in _SAME:
        if iri.startswith(namespace):
            return iri.removeprefix(namespace)
    if iri.startswith(CSVW):
        return f"csvw:{iri.removeprefix(CSVW)}"
    return None
