"""RDF terms, and the rows of query results."""

from __future__ import annotations

from collections.abc import Mapping
from typing import TypeAlias

from pyoxigraph import BlankNode, DefaultGraph, Literal, NamedNode, Triple, Variable

Term: TypeAlias = NamedNode | BlankNode | Literal | Triple
Row: TypeAlias = tuple[Term | None, ...]
GraphName: TypeAlias = NamedNode | BlankNode | DefaultGraph
VariableValues: TypeAlias = "Mapping[Variable, Term]"
