"""Fast planner for a short INSERT DATA into one graph, as sensors send it.

Theory of operation. Without the words INSERT DATA, such an update is a TriG document: between braces, TriG
allows no directives and makes the last dot optional, as SPARQL does. One regular expression recognizes the
update, Oxigraph's TriG parser reads it in one call, and the delta is the quads that the store lacks. The
guard is skipped, because a text with no more brackets than the nesting limit would pass it.

The planner declines anything doubtful or invalid. The general planner then reports the error.
"""

from __future__ import annotations

import re
from itertools import filterfalse

import pyoxigraph
from pyoxigraph import NamedNode, RdfFormat

from triplewire.broker.config import SparqlConfig
from triplewire.broker.model import QuadDelta, Update
from triplewire.broker.rights import ALL_RIGHTS, graph_name_for_rights
from triplewire.broker.sparql.guard import JENA_EXTENSION_IRI_SUBSTRINGS
from triplewire.broker.sparql.prologue import LEADING_DECLARATIONS_REGEX, format_prefix_declarations

from .canonical import are_quads_canonical, canonicalize_quads
from .plain_data import GRAPH_BLOCK_START_PATTERN

# An update of this size is parsed in a few milliseconds, so the planner need not pause for other threads.
_MAX_SHORT_UPDATE_CHARS = 32 * 1024
_OPTIONAL_WHITESPACE_PATTERN = r"[ \t\r\n]*+"
_DATA_BLOCK_BODY_PATTERN = r"[^{}]*+\}"
_SHORT_INSERT_DATA_REGEX = re.compile(
    rf"({LEADING_DECLARATIONS_REGEX})INSERT[ \t\r\n]++DATA{_OPTIONAL_WHITESPACE_PATTERN}"
    rf"(?:(\{{{_DATA_BLOCK_BODY_PATTERN})|\{{{_OPTIONAL_WHITESPACE_PATTERN}({GRAPH_BLOCK_START_PATTERN}{_DATA_BLOCK_BODY_PATTERN}){_OPTIONAL_WHITESPACE_PATTERN}\.?{_OPTIONAL_WHITESPACE_PATTERN}\}}){_OPTIONAL_WHITESPACE_PATTERN};?{_OPTIONAL_WHITESPACE_PATTERN}",
    re.IGNORECASE | re.ASCII,
)
_OPENING_BRACKETS = ("(", "[", "<<")
_ENCLOSING_BRACE_DEPTH = 2
_TRIG_FORMAT = RdfFormat.TRIG
_NO_QUADS: frozenset[pyoxigraph.Quad] = frozenset()


class ShortInsertDataPlanner:
    """A fast way to compute the changes of a short INSERT DATA into one graph."""

    def __init__(self, config: SparqlConfig, max_nesting: int) -> None:
        self._base_iri = config.base_iri
        self._default_prefix_declarations = f"{format_prefix_declarations(config.prefixes)} "
        self._default_prefixes = tuple(f"{name}:" for name in config.prefixes)
        self._max_opening_bracket_count = max_nesting - _ENCLOSING_BRACE_DEPTH

    def compute_delta(self, store: pyoxigraph.Store, update: Update) -> QuadDelta | None:
        """Return the new quads of a short, valid INSERT DATA into one graph, or None for any other update."""
        text = update.sparql
        match = _SHORT_INSERT_DATA_REGEX.fullmatch(text) if len(text) <= _MAX_SHORT_UPDATE_CHARS else None
        if match is None or update.using_graphs or update.using_named_graphs:
            return None
        prologue, default_graph_block, named_graph_block = match.groups()
        block = default_graph_block or named_graph_block
        text_contains = text.__contains__
        if sum(map(block.count, _OPENING_BRACKETS)) > self._max_opening_bracket_count or any(
            map(text_contains, JENA_EXTENSION_IRI_SUBSTRINGS)
        ):
            return None
        # Parsing the default declarations takes as long as parsing two triples, so they are left out if they are
        # unused.
        defaults = self._default_prefix_declarations if any(map(block.__contains__, self._default_prefixes)) else ""
        try:
            document = f"{defaults}{prologue}{block}".encode()
            quads = list(pyoxigraph.parse(document, _TRIG_FORMAT, base_iri=self._base_iri, rename_blank_nodes=True))
        except (SyntaxError, ValueError):
            return None
        if not quads:
            return None
        if not are_quads_canonical(quads):
            quads = canonicalize_quads(quads)
        new_quads = frozenset(filterfalse(store.__contains__, quads))
        if named_graph_block is None and update.planning_rights is ALL_RIGHTS:
            return QuadDelta(new_quads, _NO_QUADS)
        graph = quads[0].graph_name
        if not update.rights.may_append(graph_name_for_rights(graph)):
            return None
        if isinstance(graph, NamedNode) and not store.contains_named_graph(graph):
            return QuadDelta(new_quads, _NO_QUADS, implicitly_created_graphs=frozenset({graph}))
        return QuadDelta(new_quads, _NO_QUADS)
