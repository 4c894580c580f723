"""The history clauses of a query, and the reads that they stand for. A mistake raises an error with its position."""

from __future__ import annotations

from collections.abc import Collection, Sequence
from typing import NamedTuple

import pyoxigraph

from triplewire.broker.errors import MalformedRequest, QueryTooComplex, SparqlSyntaxError
from triplewire.broker.history.definition import list_key_columns
from triplewire.broker.history.read.pages import list_columns
from triplewire.broker.history.read.reading import Selection
from triplewire.broker.sparql import tree
from triplewire.broker.sparql.diagnosis import syntax_error
from triplewire.broker.sparql.lexer import replace_text_spans
from triplewire.broker.sparql.parser import parse_query
from triplewire.broker.sparql.prologue import Prologue
from triplewire.broker.sparql.tables import format_placeholder
from triplewire.broker.values.namespaces import HISTORY
from triplewire.broker.wire.aggregates import AGGREGATES
from triplewire.gates.history.parameters import parse_selection
from triplewire.gates.http.parameters import UrlParameters

from .narrowing import KeysQueryBuilder
from .shifted_times import mark_shifted_times

# The other parameters of a read are not offered: they would truncate the table, or duplicate features of SPARQL.
_PARAMETERS = (
    "from",
    "to",
    "at",
    "last",
    "every",
    "align",
    "closed",
    "fill",
    "max_hold",
    "restarts",
    "timezone",
    "combine",
)
_MAX_CLAUSES = 64
_FORM_ADVICE = 'a history is read with the properties of one blank node, such as [] h:key ?key ; h:from "now-1d"'


class Clause:
    """One SERVICE clause that reads a history.

    Attributes:
        name: The name of the history.
        variables: The variable of each column that the clause uses.
        keys_queries: For each key column that the query restricts, the SELECT of the keys to read (`narrowing.py`).
    """

    def __init__(self, sparql: str, service: tree.Service, builder: KeysQueryBuilder) -> None:
        self._sparql = sparql
        self._start_offset = service.start_offset
        self._constants: list[tuple[tree.Constant, tree.Constant]] = []
        self._column_properties: list[tree.Constant] = []
        self.name = _get_local_name(service.endpoint)
        self.variables: dict[str, str] = {}
        match service.group_pattern.elements:
            case [tree.TriplesBlock(triples)] if len({subject for subject, _, _ in triples}) == 1:
                for triple in triples:
                    self._add_triple(triple)
            case _:
                raise self._build_error(_FORM_ADVICE)
        self.keys_queries: dict[str, str] = {}
        for column, variable in self.variables.items():
            if column.startswith("key") and (keys_query := builder.build(service, variable)):
                self.keys_queries[column] = keys_query

    def _add_triple(self, triple: tree.Triple) -> None:
        match triple:
            case str(subject), tree.PredicatePath(tree.Constant() as property_), value if subject.startswith("_:"):
                column = _get_local_name(property_.text)
            case _:
                raise self._build_error(_FORM_ADVICE)
        if isinstance(value, tree.Constant) and value.kind is not tree.TermKind.TRIPLE:
            self._constants.append((property_, value))
        elif not isinstance(value, str) or value.startswith("_:"):
            raise self._build_error("this property needs a variable, an IRI or a literal", property_)
        elif column in self.variables or value in self.variables.values():
            raise self._build_error("each column needs one variable of its own", property_)
        else:
            self.variables[column] = value
            self._column_properties.append(property_)

    @property
    def time_variables(self) -> set[str]:
        """The variables that take a row's time."""
        return {variable for column, variable in self.variables.items() if column in {"time", "local_time"}}

    def check_name(self, readable_names: Collection[str]) -> None:
        """Raise `SparqlSyntaxError` unless the clause names one of these histories."""
        if self.name not in readable_names:
            names = ", ".join(sorted(readable_names)) or "none"
            raise self._build_error(f"there is no history {self.name:.100}; the readable histories are: {names}")

    def build_selection(
        self,
        key_variables: Sequence[str],
        max_hold_us: int | None = None,
        restarts: bool | None = None,
        now_us: int | None = None,
    ) -> Selection:
        """Return the clause's read. The arguments are those of `parse_selection`.

        Raises:
            SparqlSyntaxError: A property or a value is invalid.
        """
        key_columns = list_key_columns(key_variables)
        pairs = [("aggregates", column) for column in self.variables if column in AGGREGATES]
        for property_, value in self._constants:
            name = self._check_property(property_, "a constant", [*key_columns, *_PARAMETERS])
            term = self._parse_constant(value)
            pairs.append((name, str(term) if name in key_columns else term.value))
        parameters = UrlParameters(tuple(pairs))
        try:
            selection = parse_selection(parameters, key_variables, max_hold_us, restarts, now_us)
        except MalformedRequest as error:
            raise self._build_error(error.description) from error
        columns = dict.fromkeys([*list_columns(selection, key_columns), "local_time", *AGGREGATES])
        for property_ in self._column_properties:
            self._check_property(property_, "a variable", columns)
        return selection

    def _check_property(self, property_: tree.Constant, kind: str, valid_names: Collection[str]) -> str:
        name = _get_local_name(property_.text)
        if name not in valid_names:
            choices = ", ".join(valid_names)
            raise self._build_error(
                f"{name:.100} cannot have {kind} in this clause; these properties of <{HISTORY}> can: {choices}",
                property_,
            )
        return name

    def _parse_constant(self, constant: tree.Constant) -> pyoxigraph.NamedNode | pyoxigraph.Literal:
        try:
            (quad,) = pyoxigraph.parse(f"<urn:s> <urn:p> {constant.text} .", pyoxigraph.RdfFormat.TURTLE)
        except SyntaxError as error:
            raise self._build_error("this is not a valid literal or absolute IRI", constant) from error
        assert isinstance(quad.object, pyoxigraph.NamedNode | pyoxigraph.Literal)
        return quad.object

    def _build_error(self, reason: str, term: tree.Constant | None = None) -> SparqlSyntaxError:
        offset = self._start_offset if term is None else max(term.start_offset, self._start_offset)
        return syntax_error(self._sparql, offset, reason)


class SplitQuery(NamedTuple):
    """A query's history clauses, and its text with a placeholder for each."""

    sparql: str
    clauses: list[Clause]


def split_query(sparql: str, defaults: Prologue) -> SplitQuery:
    """Take the history clauses out of a query that has passed `check_query_limits`. Raises `RequestError`."""
    parsed = parse_query(sparql, defaults)
    builder = KeysQueryBuilder(parsed)
    clauses: list[Clause] = []
    changes = []
    time_variables_by_offset = {}
    for node in tree.walk(parsed.syntax_tree, services=False):
        if isinstance(node, tree.Service) and node.endpoint.startswith(f"<{HISTORY}"):
            if len(clauses) == _MAX_CLAUSES:
                raise QueryTooComplex(f"a query can read histories in at most {_MAX_CLAUSES} clauses")
            clause = Clause(sparql, node, builder)
            placeholder = format_placeholder(len(clauses), clause.variables.values())
            changes.append((node.start_offset, node.group_pattern.end_offset, placeholder))
            clauses.append(clause)
            time_variables_by_offset[node.start_offset] = clause.time_variables
        elif isinstance(node, tree.GroupGraphPattern):  # the walk has already passed the group's clauses
            changes += mark_shifted_times(sparql, node, time_variables_by_offset)
    return SplitQuery(replace_text_spans(sparql, sorted(changes)), clauses)


def _get_local_name(iri: str) -> str:
    """Return the part of an IRI after the histories' namespace. Any other IRI keeps its angle brackets."""
    return iri[1:-1].removeprefix(HISTORY) if iri.startswith(f"<{HISTORY}") else iri
