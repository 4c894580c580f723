"""A query as it is sent to a reader process, and the sinks that receive its results."""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass, field, replace
from typing import Any, Protocol, TypeAlias

from pyoxigraph import DefaultGraph, NamedNode

from triplewire.broker.model import QuadDump, QueryForm, VariableValues
from triplewire.broker.sparql.expressions.evaluation import (
    EXPECTED_KEYS_OPTION,
    MARKED_TEXT_OPTION,
    PROBLEM_SEARCH_OPTION,
    TOP_ROWS_OPTION,
)
from triplewire.broker.sparql.graph_scans import MarkedText
from triplewire.broker.sparql.problem_search import QueryProblemSearch
from triplewire.broker.sparql.texts import query_form
from triplewire.broker.sparql.top_rows.evaluation import TopRowsPlan
from triplewire.broker.sparql.translation import TranslatedQuery
from triplewire.broker.wire.media import CSV_RESULTS_FORMAT, ResponseFormat

from .probes import Probe

ResultFormatChooser: TypeAlias = Callable[[QueryForm], ResponseFormat]
# Raises an exception if the query was canceled, or has passed its deadline.
CancelCheck: TypeAlias = Callable[[], None]


class SerializedResultSink(Protocol):
    """A destination for serialized query results.

    It may block if the client is slow, and raise if the client is gone.
    """

    def start(self, form: QueryForm, format_: ResponseFormat) -> None:
        """Receive the query's form and the chosen format, before the first bytes."""

    def write(self, data: bytes) -> int:
        """Receive a chunk of the serialized results, and return its length."""


@dataclass(frozen=True, slots=True)
class ValidatedQuery:
    """A query that has passed the safety checks and is translated for Oxigraph, with its evaluation options.

    `default_graphs` and `named_graphs` are None if the query sees the store's own dataset.
    """

    text: str
    base_iri: str | None = None
    prefixes: dict[str, str] = field(default_factory=dict)
    default_graphs: tuple[NamedNode | DefaultGraph, ...] | None = None
    named_graphs: tuple[NamedNode, ...] | None = None
    union_default_graph: bool = False
    query_fingerprint: str = ""  # equal for queries that differ only in their constants
    max_cpu_s: float = 0.0  # 0 means no limit
    variable_substitutions: VariableValues | None = None  # terms that replace variables
    # Arguments for Oxigraph that override the graphs above.
    oxigraph_dataset_options: Mapping[str, Any] | None = None
    is_update_dry_run: bool = False  # whether `text` is an update for `execute_dry_run`
    dump: QuadDump | None = None  # what `write_dump` writes, instead of the results of `text`
    oxigraph_translation: TranslatedQuery | None = None  # what `text` was built from
    original_text: str = ""  # the original text, in which errors are located
    incomplete_patterns: Sequence[Probe] = ()  # the patterns of its plan, if some lack figures or have stale ones
    now_ns: int = 0  # the value of NOW(), in nanoseconds since 1970; 0 means the system clock
    expected_keys: Mapping[str, set[str]] | None = None  # see `EXPECTED_KEYS_OPTION`
    marked_text: MarkedText | None = None  # `text` with its markers, if it has any
    top_rows: TopRowsPlan | None = None  # a quicker way to the results of `text`
    problem_search: QueryProblemSearch | None = None  # see `PROBLEM_SEARCH_OPTION`
    fallback: ValidatedQuery | None = None  # the same query without the hash joins that need much memory

    def with_substitutions(self, given: VariableValues) -> ValidatedQuery:
        """Return a copy of the query in which the given terms replace their variables."""
        return replace(self, variable_substitutions=given)

    def with_clock(self, now_ns: int) -> ValidatedQuery:
        """Return the query with a value for NOW(), if it calls that function."""
        reads_clock = self.oxigraph_translation is not None and self.oxigraph_translation.calls_now_function
        return replace(self, now_ns=now_ns) if reads_clock else self

    def for_changing_store(self) -> ValidatedQuery:
        """Return the query in a form that reads one state of a store, although another thread may write to it."""
        if self.top_rows is not None and self.top_rows.needs_unchanging_store:
            return replace(self, top_rows=None)
        return self

    @property
    def accepts_values_block(self) -> bool:
        """Whether `with_now_and_values_clause` can supply the values of the given variables."""
        return self.oxigraph_translation is not None and self.oxigraph_translation.accepts_values_block

    def with_now_and_values_clause(self, values_clause: str = "") -> ValidatedQuery:
        """Return the query with `now_ns` in place of NOW(), and a VALUES block at the start of its WHERE clause."""
        if self.oxigraph_translation is None or not (self.now_ns or values_clause):
            return self
        return replace(
            self,
            text=self.oxigraph_translation.build_text(self.now_ns, values_clause),
            marked_text=self.oxigraph_translation.build_marked_text(self.now_ns, values_clause),
        )

    def build_oxigraph_options(self) -> dict[str, Any]:
        """Return the keyword arguments for Oxigraph's `Store.query`, as `run_translated_query` takes them."""
        options: dict[str, Any] = {"base_iri": self.base_iri, "prefixes": self.prefixes}
        if self.default_graphs is not None or self.named_graphs is not None:
            options["default_graph"] = list(self.default_graphs or ())
            options["named_graphs"] = list(self.named_graphs or ())
        elif self.union_default_graph:
            options["use_default_graph_as_union"] = True
        if self.oxigraph_dataset_options is not None:
            options.update(self.oxigraph_dataset_options)
        if self.variable_substitutions is not None:
            options["substitutions"] = dict(self.variable_substitutions)
        if self.expected_keys:
            options[EXPECTED_KEYS_OPTION] = self.expected_keys
        if self.marked_text is not None:
            options[MARKED_TEXT_OPTION] = self.marked_text
        if self.top_rows is not None:
            options[TOP_ROWS_OPTION] = self.top_rows._replace(now_ns=self.now_ns)
        if self.problem_search is not None:
            options[PROBLEM_SEARCH_OPTION] = self.problem_search._replace(now_ns=self.now_ns)
        return options

    def guess_query_form(self) -> QueryForm:
        """Return the form of the query by its first keyword, or SELECT if it has none."""
        if self.dump is not None:
            return QueryForm.CONSTRUCT
        form = query_form(self.text) or QueryForm.SELECT
        return QueryForm.CONSTRUCT if form.returns_triples else form


class AskResultSink:
    """A sink that collects the result of an ASK query as CSV."""

    def __init__(self) -> None:
        self.csv_bytes = b""

    def choose_format(self, form: QueryForm) -> ResponseFormat:
        """Return the CSV format. Raise `ValueError` if the query is not an ASK."""
        if form is not QueryForm.ASK:
            raise ValueError(f"the query is not an ASK but a {form.value}")
        return CSV_RESULTS_FORMAT

    def start(self, form: QueryForm, format_: ResponseFormat) -> None:
        """Do nothing, because the format is always CSV."""

    def write(self, data: bytes) -> int:
        """Append a chunk of the result."""
        self.csv_bytes += data
        return len(data)
