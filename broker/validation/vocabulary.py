"""The terms of RDF and SHACL that several modules of this package use."""

from __future__ import annotations

from functools import cache

from pyoxigraph import NamedNode

from triplewire.broker.values.namespaces import RDF, RDFS, SHACL

TYPE = NamedNode(f"{RDF}type")
FIRST = NamedNode(f"{RDF}first")
REST = NamedNode(f"{RDF}rest")
NIL = NamedNode(f"{RDF}nil")
REIFIES = NamedNode(f"{RDF}reifies")
SUBCLASS_OF = NamedNode(f"{RDFS}subClassOf")
DESCRIPTIVE_PROPERTIES = ("name", "description", "order", "group")  # local names of those that validate nothing (2.3.2)
PATH_TEXT = NamedNode("urn:triplewire:pathText")  # a result's path in SPARQL's syntax, unless it is a single property


@cache
def sh(name: str) -> NamedNode:
    """Return the term of the SHACL vocabulary that has this local name."""
    return NamedNode(SHACL + name)
