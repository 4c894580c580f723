"""An Oxigraph store that keeps the datatypes of literals, and computes with all numbers."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator, Mapping
from functools import partial
from itertools import filterfalse
from typing import IO, Any, Self

import pyoxigraph
from pyoxigraph import BlankNode, DefaultGraph, NamedNode, Quad, RdfFormat

from triplewire.broker.values.xsd import EXACT_NUMBER_DATATYPES

from .expressions import MARKER_GRAPHS, prepare_text
from .functions import AGGREGATE_FUNCTIONS, FUNCTIONS
from .literals import LiteralKinds, find_literal_kinds, unwrap_quad, unwrap_term, wrap_quad, wrap_term
from .results import QueryResults, unwrap_results, write_unwrapped
from .texts import SCANNED_FORMATS, may_need_care, wrap_constants

_MARKER_GRAPH_SET = frozenset(MARKER_GRAPHS.values())
_WRAPPED, _LONG = LiteralKinds.WRAPPED, LiteralKinds.LONG
_POSSIBLY_LONG_OBJECTS_QUERY = (
    "SELECT ?o { { ?s ?p ?o } UNION { GRAPH ?g { ?s ?p ?o } } FILTER(ISTRIPLE(?o) || !ISNUMERIC(?o) && "
    f"DATATYPE(?o) IN ({', '.join(f'<{datatype}>' for datatype in sorted(EXACT_NUMBER_DATATYPES))})) }}"
)


class OxigraphStore:
    """A store in memory, or on disk at `path`. The methods have the arguments and errors of `pyoxigraph.Store`.

    An expression computes with derived literals and long numbers only where it has `markers`, as a translation does.
    """

    def __init__(self, path: str | None = None, *, is_read_only: bool = False) -> None:
        # Nothing here may refer back to this object, because its files must close as soon as it is dropped.
        store = pyoxigraph.Store.read_only(path) if path and is_read_only else pyoxigraph.Store(path)
        self._store = store
        self._kinds = LiteralKinds.NONE  # of the literals that the store has ever had
        if path is not None:
            for kind, graph in MARKER_GRAPHS.items():
                if store.contains_named_graph(graph):
                    self._kinds |= kind
        self._has_wrapped = _WRAPPED in self._kinds  # quicker to test
        self._saved_kinds = self._kinds
        self.add_graph = store.add_graph
        self.backup = store.backup
        self.clear_graph = store.clear_graph
        self.contains_named_graph = store.contains_named_graph
        self.flush = store.flush
        self.optimize = store.optimize
        self.remove_graph = store.remove_graph

    @classmethod
    def read_only(cls, path: str) -> Self:
        """Open an on-disk store for reading."""
        return cls(path, is_read_only=True)

    # --- reading ----------------------------------------------------------------------------------------------------

    @property
    def has_had_derived_literals(self) -> bool:
        """Whether the store has ever had a literal of a derived datatype, such as `xsd:int`."""
        return self._has_wrapped

    def __len__(self) -> int:
        return len(self._store)

    def __iter__(self) -> Iterator[Quad]:
        return self.quads_for_pattern(None, None, None)

    def __contains__(self, quad: Any) -> bool:
        # If a kill has kept a write from saving its kinds, a wrapped quad counts as missing, and so is written again.
        if not self._has_wrapped:
            return quad in self._store and wrap_quad(quad) is quad
        return wrap_quad(quad) in self._store

    def quads_for_pattern(self, subject: Any, predicate: Any, object_: Any, graph: Any = None) -> Iterator[Quad]:
        """Return the quads that have these terms. None matches any term."""
        if object_ is not None and type(object_) is not NamedNode:
            object_ = wrap_term(object_)
        quads = self._store.quads_for_pattern(subject, predicate, object_, graph)
        return map(unwrap_quad, quads) if self._has_wrapped else quads  # a writer sets this before it writes

    def named_graphs(self) -> Iterator[NamedNode | BlankNode]:
        """Return the names of the named graphs."""
        graphs = self._store.named_graphs()
        return filterfalse(_MARKER_GRAPH_SET.__contains__, graphs) if self._kinds else graphs

    def dump(
        self,
        output: IO[bytes] | None = None,
        format: RdfFormat = RdfFormat.N_QUADS,  # noqa: A002 - Oxigraph's name
        *,
        from_graph: NamedNode | BlankNode | DefaultGraph | None = None,
    ) -> bytes | None:
        """Write the store as N-Quads, or one graph as N-Triples. Return the text if there is no `output`."""
        return write_unwrapped(lambda sink: self._store.dump(sink, format, from_graph=from_graph), output, format)

    def query(self, text: str, *, outer_terms: Iterable[object] = (), **options: Any) -> QueryResults:
        """Evaluate a query. `outer_terms` are the terms that its custom functions bring in from elsewhere."""
        outer_kinds = set(map(find_literal_kinds, outer_terms)) if outer_terms else ()
        while True:
            stored_kinds = self._kinds
            rewritten, rewritten_options, kinds = _prepare_evaluation(text, options, stored_kinds, outer_kinds)
            results = self._store.query(rewritten, **rewritten_options)
            if self._kinds == stored_kinds:  # otherwise the results may have a literal that the text does not expect
                return unwrap_results(results) if _WRAPPED in kinds else results

    def run_failing_update(self, text: str, **options: Any) -> None:
        """Execute an update that computes its quads, and that must fail so that nothing is written."""
        text, options, _ = _prepare_evaluation(text, options, self._kinds)
        self._store.update(text, **options)

    # --- writing ----------------------------------------------------------------------------------------------------

    def add(self, quad: Quad) -> None:
        """Insert a quad."""
        self.extend([quad])

    def extend(self, quads: Iterable[Quad]) -> None:
        """Insert quads in one transaction."""

        def admit_and_save_kinds() -> Iterator[Quad]:
            yield from self._admit_quads(quads)
            self._save_kinds()  # Oxigraph reads all quads before it begins the transaction

        self._store.extend(admit_and_save_kinds())

    def bulk_extend(self, quads: Iterable[Quad], *, is_plain: bool = False) -> None:
        """Insert any number of quads. That is faster if they come from a document that `is_plain_document`."""
        self._store.bulk_extend(quads if is_plain else self._admit_quads(quads))
        self._save_kinds()

    def remove(self, quad: Quad) -> None:
        """Delete a quad."""
        self._store.remove(wrap_quad(quad))

    def update(
        self, text: str, *, custom_functions: Mapping[NamedNode, Callable[..., Any]] | None = None, **options: Any
    ) -> None:
        """Execute an update whose terms are constants, or the results of `custom_functions`. It computes nothing."""
        text, kinds = wrap_constants(text)
        self._note_kinds(kinds)
        self._save_kinds()
        functions: Any = {
            name: partial(self._admit_result, function) for name, function in (custom_functions or {}).items()
        }
        self._store.update(text, custom_functions=functions, **options)
        self._save_kinds()

    def load(self, document: bytes | str, format: RdfFormat, **options: Any) -> None:  # noqa: A002 - Oxigraph's name
        """Insert the quads of a document in one transaction, with new labels for its blank nodes."""
        document = document.encode() if isinstance(document, str) else document
        if format in SCANNED_FORMATS and not may_need_care(document):
            self._store.load(document, format, **options)
        else:
            self.extend(_parse(document, format, **options))

    def bulk_load(
        self,
        document: bytes | IO[bytes],
        format: RdfFormat,  # noqa: A002 - Oxigraph's name
        *,
        is_plain: bool = False,
        **options: Any,
    ) -> None:
        """Insert all quads of a document of any size like `load`, or none. See `bulk_extend` for `is_plain`."""
        if is_plain or (isinstance(document, bytes) and format in SCANNED_FORMATS and not may_need_care(document)):
            self._store.bulk_load(document, format, **options)
        else:
            self.bulk_extend(_parse(document, format, **options))

    def find_long_numbers(self) -> None:
        """Scan an on-disk store that Oxigraph alone has written, so that its long numbers have values from now on."""
        solutions = self._store.query(_POSSIBLY_LONG_OBJECTS_QUERY)
        assert isinstance(solutions, pyoxigraph.QuerySolutions)
        if any(find_literal_kinds(solution[0]) is _LONG for solution in solutions):
            self._note_kinds(_LONG)
            self._save_kinds()

    def _admit_quads(self, quads: Iterable[Quad]) -> Iterator[Quad]:
        for quad in quads:
            object_ = quad.object
            if type(object_) is NamedNode or not (kinds := find_literal_kinds(object_)):
                yield quad
            else:
                self._note_kinds(kinds)
                yield wrap_quad(quad)

    def _admit_result(self, function: Callable[..., Any], *arguments: object) -> Any:
        term = function(*arguments)
        if kinds := find_literal_kinds(term):
            self._note_kinds(kinds)
        return wrap_term(term)

    def _note_kinds(self, kinds: LiteralKinds) -> None:
        if kinds is not self._kinds and kinds not in self._kinds:
            self._kinds |= kinds
            self._has_wrapped = _WRAPPED in self._kinds

    def _save_kinds(self) -> None:
        """Create the missing marker graphs. This cannot be done during another write."""
        if self._saved_kinds is not self._kinds:
            for kind in self._kinds:
                self._store.add_graph(MARKER_GRAPHS[kind])
            self._saved_kinds = self._kinds


def _parse(
    document: bytes | IO[bytes], format_: RdfFormat, *, to_graph: NamedNode | None = None, **options: Any
) -> Iterator[Quad]:
    quads = pyoxigraph.parse(document, format_, rename_blank_nodes=True, **options)
    return quads if to_graph is None else move_default_graph(quads, to_graph)


def move_default_graph(quads: Iterable[Quad], to_graph: NamedNode) -> Iterator[Quad]:
    """Yield the quads, with those of the default graph in `to_graph`."""
    for quad in quads:
        is_default = isinstance(quad.graph_name, DefaultGraph)
        yield Quad(quad.subject, quad.predicate, quad.object, to_graph) if is_default else quad


def _prepare_evaluation(
    text: str, options: dict[str, Any], kinds: LiteralKinds, outer_kinds: Iterable[LiteralKinds | None] = ()
) -> tuple[str, dict[str, Any], LiteralKinds]:
    """Return the text and the options for Oxigraph, and the kinds of literals that the evaluation can meet."""
    substitutions = options.get("substitutions") or {}
    for term_kinds in filter(None, [*outer_kinds, *map(find_literal_kinds, substitutions.values())]):
        kinds |= term_kinds
    text, kinds = prepare_text(text, kinds)
    if not kinds:
        return text, options, kinds
    functions = FUNCTIONS | (options.get("custom_functions") or {})
    aggregates = AGGREGATE_FUNCTIONS | (options.get("custom_aggregate_functions") or {})
    options = options | {
        "custom_functions": {name: partial(_call_unwrapped, function) for name, function in functions.items()},
        "custom_aggregate_functions": {
            name: partial(_UnwrappedAggregate, create) for name, create in aggregates.items()
        },
    }
    if substitutions:
        options["substitutions"] = {variable: wrap_term(term) for variable, term in substitutions.items()}
    return text, options, kinds


def _call_unwrapped(function: Callable[..., Any], *arguments: object) -> object:
    return wrap_term(function(*map(unwrap_term, arguments)))


class _UnwrappedAggregate:
    """The state of a custom aggregate that gets and returns literals as they were written."""

    def __init__(self, create: Callable[[], Any]) -> None:
        self._state = create()

    def accumulate(self, term: object) -> None:
        self._state.accumulate(unwrap_term(term))

    def finish(self) -> object:
        return wrap_term(self._state.finish())
