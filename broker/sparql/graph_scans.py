"""A rewrite that keeps `GRAPH ?g` from reading the default graph.

Theory of operation. If `?g` has no value yet, Oxigraph reads a pattern's matches in all graphs, and drops those of the
default graph. It reads only the named graphs if it has to list them first:

    GRAPH ?g { ?s ?p ?o }        becomes        GRAPH ?g { GRAPH ?g { } LATERAL { ?s ?p ?o } }

That takes a lookup for each graph, which is slower if there are many graphs and few matches in the default graph. So
the translation only *marks* the patterns in question, and the choice is made when the query starts. The graphs and the
matches are then counted in turn, up to growing limits, so that counting costs about as little as the cheaper choice.
A query with a LIMIT can cost far less than either, so a choice that took long to make is kept for a while.

Where a lookup for each graph would repeat work, the graphs are listed only if there is at most one. That is the case
for a pattern that is evaluated for each row of a join, and in memory for a pattern with a constant, because the store
in memory then goes through that constant's quads in all graphs.
"""

from __future__ import annotations

import re
import time
from collections.abc import Mapping
from itertools import islice
from typing import Any, NamedTuple

from pyoxigraph import DefaultGraph, NamedNode

from triplewire.broker.sparql.oxigraph.store import OxigraphStore

from .placeholders import IRI_NAMESPACE

_MARKER = f"<{IRI_NAMESPACE}graph-scan>"
_MARKED_PATTERN = re.compile(rf"{_MARKER} (\S+) ([01]) (.*?) {_MARKER}", re.DOTALL)
_ABSOLUTE_IRI = re.compile(r"<([A-Za-z][A-Za-z0-9+.-]*:.*)>")
_BASE_DECLARATION = re.compile(r"BASE <([^>]*)>")
_MIN_SKIPPED_QUADS = 256  # reading fewer costs no more than the choice
_QUADS_PER_GRAPH_LOOKUP = 8  # a lookup in a graph takes about as long as skipping this many quads
_LIMIT_GROWTH = 8
_MIN_QUADS_FOR_KEPT_CHOICE = 16_384
_KEPT_CHOICE_S = 60.0
_MAX_KEPT_CHOICES = 256
# By pattern and base IRI: whether to list the graphs, and until when. An outdated choice affects only the cost.
_kept_choices: dict[tuple[str, str | None], tuple[bool, float]] = {}


class GraphScan(NamedTuple):
    """A triple pattern inside a GRAPH whose variable has no value yet.

    Attributes:
        pattern: The text of the pattern.
        graph_variable: The name of the variable.
        repeats_work: Whether a lookup in each graph would read the same quads, or list the graphs, many times.
    """

    pattern: str
    graph_variable: str
    repeats_work: bool

    def format_marked(self) -> str:
        """Write the pattern with its marker. The result is not SPARQL until the marker is removed."""
        return f"{_MARKER} {self.graph_variable} {self.repeats_work:d} {self.pattern} {_MARKER}"

    def choose_text(self, store: OxigraphStore, base_iri: str | None = None) -> str:
        """Return the spelling of the pattern that is cheaper in this store. Raise `OSError` if the store fails."""
        try:
            lists_graphs = self._should_list_graphs(store, base_iri)
        except (SyntaxError, ValueError):  # an invalid term, which the evaluation of the query will report
            lists_graphs = False
        if lists_graphs:
            return f"GRAPH ?{self.graph_variable} {{ }} LATERAL {{ {self.pattern} }}"
        return self.pattern

    def _should_list_graphs(self, store: OxigraphStore, base_iri: str | None) -> bool:
        if self.repeats_work:
            return len(list(islice(store.named_graphs(), 2))) < 2
        # Many datasets have nothing to skip, and a lookup finds that out sooner than a query.
        verb = _ABSOLUTE_IRI.fullmatch(self.pattern.split(maxsplit=2)[1])
        predicate = None if verb is None else NamedNode(verb[1])
        if next(store.quads_for_pattern(None, predicate, None, DefaultGraph()), None) is None:
            return False
        key = self.pattern, base_iri
        lists_graphs, kept_until = _kept_choices.get(key, (False, 0.0))
        if time.monotonic() < kept_until:
            return lists_graphs
        lists_graphs, quad_count = self._count_graphs_and_matches(store, base_iri)
        if quad_count >= _MIN_QUADS_FOR_KEPT_CHOICE:
            if len(_kept_choices) >= _MAX_KEPT_CHOICES:
                _kept_choices.clear()
            _kept_choices[key] = lists_graphs, time.monotonic() + _KEPT_CHOICE_S
        return lists_graphs

    def _count_graphs_and_matches(self, store: OxigraphStore, base_iri: str | None) -> tuple[bool, int]:
        """Return whether listing the graphs is cheaper, and the last limit up to which the matches were counted."""
        quad_count = _MIN_SKIPPED_QUADS
        while _has_solutions(store, self.pattern, quad_count, base_iri):
            if not _has_solutions(store, "GRAPH ?g { }", quad_count // _QUADS_PER_GRAPH_LOOKUP):
                return True, quad_count
            quad_count *= _LIMIT_GROWTH
        return False, quad_count


class MarkedText(NamedTuple):
    """A translated query as pieces of text, and between them the marked patterns."""

    pieces: tuple[str | GraphScan, ...]

    @classmethod
    def parse(cls, text: str) -> MarkedText:
        """Split a text at its markers. Only the process that has written the markers can do that."""
        pieces: list[str | GraphScan] = []
        position = 0
        for match in _MARKED_PATTERN.finditer(text):
            pieces += (text[position : match.start()], GraphScan(match[3], match[1], repeats_work=match[2] == "1"))
            position = match.end()
        return cls((*pieces, text[position:]))

    def choose_text(self, store: OxigraphStore, options: Mapping[str, Any]) -> str:
        """Return the query with the cheaper spelling of each pattern. Options and errors are those of `Store.query`."""
        if "named_graphs" in options:  # Oxigraph goes through those anyway
            return "".join([piece if isinstance(piece, str) else piece.pattern for piece in self.pieces])
        declaration = _BASE_DECLARATION.match(str(self.pieces[0]))
        base_iri = options.get("base_iri") if declaration is None else declaration[1]
        return "".join(
            [piece if isinstance(piece, str) else piece.choose_text(store, base_iri) for piece in self.pieces]
        )


def has_markers(text: str) -> bool:
    """Check whether a text has a marked pattern."""
    return _MARKER in text


def remove_markers(text: str) -> str:
    """Return a text with each marked pattern as it was written."""
    return _MARKED_PATTERN.sub(r"\3", text) if _MARKER in text else text


def _has_solutions(store: OxigraphStore, pattern: str, count: int, base_iri: str | None = None) -> bool:
    """Check whether a pattern has at least `count` solutions, without reading any further ones."""
    return bool(store.query(f"ASK {{ SELECT * {{ {pattern} }} OFFSET {count - 1} LIMIT 1 }}", base_iri=base_iri))
