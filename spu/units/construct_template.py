"""CONSTRUCT templates, instantiated so that the same solution always gives the same blank nodes.

SPARQL creates new blank nodes for each solution of each evaluation (SPARQL 1.1 Query, 16.2.1). A subscription
that compares two evaluations would see all such triples removed and added by every update. So the store is queried
for the solutions, and the template is instantiated here. Each blank node is named by a digest of its label, its
solution, and a counter for equal solutions. The graph is the same, but its blank nodes are stable.

The store parses the template: it constructs the template once without data, with placeholder IRIs for the variables.
"""

from __future__ import annotations

import hashlib
from collections import Counter
from collections.abc import Mapping
from dataclasses import dataclass, replace

from pyoxigraph import BlankNode, NamedNode, Triple

from triplewire.broker.errors import RequestError
from triplewire.broker.model import Bindings, DatasetView, Query, QueryForm, Row, Term
from triplewire.broker.sparql import placeholders
from triplewire.broker.sparql.lexer import replace_text_spans
from triplewire.broker.sparql.parser import SparqlTextRewriter, parse_query, unused_variable_names
from triplewire.broker.sparql.texts import query_form
from triplewire.broker.sparql.tree import variables_in_scope

TRIPLE_COLUMNS = ("subject", "predicate", "object")


class ConstructTemplate:
    """The template of a CONSTRUCT query, which turns solutions into triples."""

    def __init__(self, template_query: Query, variables: tuple[str, ...], *, has_blank_nodes: bool) -> None:
        """Create the template.

        `template_query` constructs its triples without data, with placeholders for variables.
        """
        self._template_query = template_query
        self.variables = variables
        self.has_blank_nodes = has_blank_nodes
        self._triples: tuple[Row, ...] | None = None

    def parse_template_triples(self, dataset: DatasetView) -> None:
        """Let the store parse the template, unless it already has. Raises BrokerError."""
        if self._triples is None:
            self._triples = _renumber_blank_nodes(dataset.evaluate(self._template_query).rows)

    def instantiate(self, values: Mapping[str, Term | None], duplicate_number: int) -> list[Row]:
        """Return the triples for one solution. `duplicate_number` tells apart the blank nodes of equal solutions."""
        assert self._triples is not None, "parse_template_triples must be called first"
        seed = ""
        if self.has_blank_nodes:
            seed = f"{duplicate_number}\n" + "\n".join(str(values.get(name)) for name in self.variables)
        triples = (tuple(_instantiate_term(term, values, seed) for term in triple) for triple in self._triples)
        return [triple for triple in triples if _is_valid_triple(triple)]


def split_construct_query(query: Query) -> tuple[Query, ConstructTemplate] | None:
    """Split a CONSTRUCT query into a SELECT for its solutions and its template. Return None for any other text."""
    if query_form(query.sparql) is not QueryForm.CONSTRUCT:
        return None
    try:
        parsed = parse_query(query.sparql)
    except RequestError:
        return None
    select, block = parsed.syntax_tree, parsed.syntax_tree.construct_template
    assert block is not None, "the query is a CONSTRUCT"
    names = parsed.variable_names(block.start_offset, block.end_offset)
    columns = (
        " ".join(f"?{name}" for name in names)
        or f"(1 AS ?{next(unused_variable_names('solution', parsed.variable_names()))})"
    )
    solutions = replace_text_spans(query.sparql, [(*select.form_keyword_and_template_span, f" SELECT {columns} ")])
    rewriter = SparqlTextRewriter(parsed)
    for token in parsed.variable_tokens:
        rewriter.replace(token.start_offset, token.end_offset, placeholders.for_variable(token.text[1:]))
    template = (
        f"{query.sparql[: select.form_keyword_and_template_span[0]]}CONSTRUCT "
        f"{rewriter.text_between(block.start_offset, block.end_offset)} WHERE {{}}"
    )
    has_blank_nodes = any(name.startswith("_:") for name in variables_in_scope(block))
    return replace(query, sparql=solutions), ConstructTemplate(
        Query(template), tuple(names), has_blank_nodes=has_blank_nodes
    )


@dataclass(frozen=True, slots=True)
class StableBlankNodeConstruct:
    """A CONSTRUCT query with blank nodes in its template, evaluated so that those nodes are the same each time."""

    query: Query
    solutions_query: Query
    template: ConstructTemplate

    @classmethod
    def from_query(cls, query: Query) -> StableBlankNodeConstruct | None:
        """Wrap a CONSTRUCT query that has blank nodes in its template. Return None for any other query."""
        parts = split_construct_query(query)
        return cls(query, *parts) if parts is not None and parts[1].has_blank_nodes else None

    def evaluate(self, dataset: DatasetView) -> Bindings:
        """Return the distinct triples that the query constructs from the dataset.

        Raises:
            BrokerError: The query cannot be evaluated.
        """
        try:
            self.template.parse_template_triples(dataset)
            solutions = dataset.evaluate(self.solutions_query)
        except RequestError:
            return dataset.evaluate(self.query)  # so that the error refers to the client's own text
        solution_counts: Counter[Row] = Counter()
        triples: dict[Row, None] = {}
        for row in solutions.rows:
            solution_counts[row] += 1
            values = dict(zip(solutions.vars, row, strict=True))
            triples.update(dict.fromkeys(self.template.instantiate(values, solution_counts[row])))
        return Bindings(TRIPLE_COLUMNS, tuple(triples))


def _renumber_blank_nodes(template: tuple[Row, ...]) -> tuple[Row, ...]:
    """Replace the store's arbitrary blank node labels in a template with numbers in order of appearance."""
    names: dict[str, BlankNode] = {}

    def renumber(term: Term | None) -> Term | None:
        if isinstance(term, Triple):
            subject, predicate, object_ = map(renumber, (term.subject, term.predicate, term.object))
            return Triple(subject, predicate, object_)  # type: ignore[arg-type]  # each term keeps its type
        if isinstance(term, BlankNode):
            return names.setdefault(term.value, BlankNode(f"b{len(names)}"))
        return term

    return tuple(tuple(map(renumber, triple)) for triple in template)


def _instantiate_term(term: Term | None, values: Mapping[str, Term | None], seed: str) -> Term | None:
    if isinstance(term, NamedNode) and term.value.startswith(placeholders.VARIABLE_IRI_PREFIX):
        return values.get(term.value.removeprefix(placeholders.VARIABLE_IRI_PREFIX))
    if isinstance(term, BlankNode):
        digest = hashlib.blake2b(f"{term.value} {seed}".encode(), digest_size=16)
        return BlankNode(f"c{digest.hexdigest()}")
    if isinstance(term, Triple):
        parts = tuple(_instantiate_term(part, values, seed) for part in (term.subject, term.predicate, term.object))
        return Triple(*parts) if _is_valid_triple(parts) else None  # type: ignore[arg-type]  # checked by _is_valid_triple
    return term


def _is_valid_triple(terms: Row) -> bool:
    """Check whether three terms form an RDF triple. Others are left out of the graph (SPARQL 1.1 Query, 16.2)."""
    subject, predicate, object_ = terms
    return isinstance(subject, NamedNode | BlankNode) and isinstance(predicate, NamedNode) and object_ is not None
