"""CONSTRUCT with blank nodes in its template, evaluated so that the same solution gives the same nodes.

SPARQL makes the blank nodes of a template anew for each solution of each evaluation (SPARQL 1.1 Query, 16.2.1).  A
subscription that compares two evaluations would see every such triple removed and added by every update.  So the
query is asked for its solutions instead, and the template is filled in here, each blank node named by a digest of its
label, its solution, and a count for equal solutions: the same graph, with names that last.

The template is read by the store: it is constructed once, from no data, with marked IRIs where its variables are.
"""

from __future__ import annotations

import hashlib
from collections import Counter
from collections.abc import Mapping
from dataclasses import dataclass, replace

from pyoxigraph import BlankNode, NamedNode, Triple

from triplewire.broker.errors import RequestError
from triplewire.broker.model import Bindings, Dataset, Query, QueryForm, Row, Term
from triplewire.broker.sparql import placeholders
from triplewire.broker.sparql.lexer import splice
from triplewire.broker.sparql.parser import Rewriter, parse_query, unused_names
from triplewire.broker.sparql.texts import query_form
from triplewire.broker.sparql.tree import variables_in_scope

TRIPLE_VARS = ("subject", "predicate", "object")


class Template:
    """A CONSTRUCT query's template, to be filled with solutions."""

    def __init__(self, query: Query, variables: tuple[str, ...], *, has_blanks: bool) -> None:
        """`query` constructs it, from no data."""
        self._query = query
        self.variables = variables
        self.has_blanks = has_blanks
        self._triples: tuple[Row, ...] | None = None

    def read(self, dataset: Dataset) -> None:
        """Let the store read it, if it has not yet.  Raises BrokerError."""
        if self._triples is None:
            self._triples = _numbered(dataset.evaluate(self._query).rows)

    def filled(self, values: Mapping[str, Term | None], occurrence: int) -> list[Row]:
        """The triples that a solution makes; `occurrence` counts solutions that are equal in its variables."""
        assert self._triples is not None, "it has been read"
        seed = ""
        if self.has_blanks:
            seed = f"{occurrence}\n" + "\n".join(f"{name}={values.get(name)}" for name in self.variables)
        filled = (tuple(_value(place, values, seed) for place in triple) for triple in self._triples)
        return [triple for triple in filled if _is_triple(triple)]


def taken_apart(query: Query) -> tuple[Query, Template] | None:
    """A CONSTRUCT query as the query for its solutions, and its template; None where it can't be read."""
    if query_form(query.sparql) is not QueryForm.CONSTRUCT:
        return None
    try:
        parsed = parse_query(query.sparql)
    except RequestError:
        return None
    select, block = parsed.root, parsed.root.template
    assert block is not None, "it is a CONSTRUCT"
    names = parsed.variable_names(block.start, block.end)
    columns = (
        " ".join(f"?{name}" for name in names)
        or f"(1 AS ?{next(unused_names('solution', parsed.variable_names()))})"
    )
    solutions = splice(query.sparql, [(*select.head, f" SELECT {columns} ")])
    rewriter = Rewriter(parsed)
    for token in parsed.variables:
        rewriter.replace(token.start, token.end, placeholders.for_variable(token.text[1:]))
    template = (
        f"{query.sparql[: select.head[0]]}CONSTRUCT {rewriter.spelling(block.start, block.end)} WHERE {{}}"
    )
    has_blanks = any(name.startswith("_:") for name in variables_in_scope(block))
    return replace(query, sparql=solutions), Template(Query(template), tuple(names), has_blanks=has_blanks)


@dataclass(frozen=True, slots=True)
class StableConstruct:
    """A CONSTRUCT query with blank nodes in its template, evaluated by its solutions."""

    query: Query
    solutions: Query
    template: Template

    @classmethod
    def of(cls, query: Query) -> StableConstruct | None:
        """None where the query is no CONSTRUCT with blank nodes in its template; then Oxigraph will do."""
        parts = taken_apart(query)
        return cls(query, *parts) if parts is not None and parts[1].has_blanks else None

    def evaluate(self, dataset: Dataset) -> Bindings:
        """The triples of the present answer, each once.

        Raises:
            BrokerError: the query can't be evaluated.
        """
        try:
            self.template.read(dataset)
            answer = dataset.evaluate(self.solutions)
        except RequestError:
            return dataset.evaluate(self.query)  # what is wrong is told of the sender's own text
        seen: Counter[Row] = Counter()
        triples: dict[Row, None] = {}
        for row in answer.rows:
            seen[row] += 1
            values = dict(zip(answer.vars, row, strict=True))
            triples.update(dict.fromkeys(self.template.filled(values, seen[row])))
        return Bindings(TRIPLE_VARS, tuple(triples))


def _numbered(template: tuple[Row, ...]) -> tuple[Row, ...]:
    """The template with its blank nodes, which the store names as it likes, numbered in the order they appear."""
    names: dict[str, BlankNode] = {}

    def numbered(place: Term | None) -> Term | None:
        if isinstance(place, Triple):
            subject, predicate, object_ = map(numbered, (place.subject, place.predicate, place.object))
            return Triple(subject, predicate, object_)  # type: ignore[arg-type]  # of the same kinds
        if isinstance(place, BlankNode):
            return names.setdefault(place.value, BlankNode(f"b{len(names)}"))
        return place

    return tuple(tuple(map(numbered, triple)) for triple in template)


def _value(place: Term | None, values: Mapping[str, Term | None], seed: str) -> Term | None:
    if isinstance(place, NamedNode) and place.value.startswith(placeholders.VARIABLE):
        return values.get(place.value.removeprefix(placeholders.VARIABLE))
    if isinstance(place, BlankNode):
        digest = hashlib.blake2b(f"{place.value} {seed}".encode(), digest_size=16)
        return BlankNode(f"c{digest.hexdigest()}")
    if isinstance(place, Triple):
        parts = tuple(_value(part, values, seed) for part in (place.subject, place.predicate, place.object))
        return Triple(*parts) if _is_triple(parts) else None  # type: ignore[arg-type]  # just checked
    return place


def _is_triple(terms: Row) -> bool:
    """A triple with an unbound term or of no RDF form is left out of the graph (16.2)."""
    subject, predicate, object_ = terms
    return (
        isinstance(subject, NamedNode | BlankNode)
        and isinstance(predicate, NamedNode)
        and object_ is not None
    )
