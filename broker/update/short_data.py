"""Fast planner for a short INSERT DATA into one graph, as sensors send it.

Theory of operation. Without the words INSERT DATA, such an update is a TriG document: between braces, TriG
allows no directives and makes the last dot optional, as SPARQL does. One regular expression recognizes the
update, Oxigraph's TriG parser reads it in one call, and the delta is the quads that the store lacks. The
guard is skipped, because a text with fewer brackets than the nesting limit would pass it.

Clients repeat the same declarations in every request, and Oxigraph would parse them each time. So they are checked
once, and a block is parsed with only those that it may use.

The planner declines anything doubtful or invalid. The general planner then reports the error.
"""

from __future__ import annotations

import re
from functools import lru_cache
from itertools import filterfalse

import pyoxigraph
from pyoxigraph import NamedNode, RdfFormat

from triplewire.broker.config import SparqlConfig
from triplewire.broker.model import QuadDelta, Update
from triplewire.broker.model.derived_graphs import is_derived_graph
from triplewire.broker.rights import ALL_RIGHTS, graph_name_for_rights
from triplewire.broker.sparql.guard import JENA_EXTENSION_IRI_SUBSTRINGS
from triplewire.broker.sparql.oxigraph.store import OxigraphStore
from triplewire.broker.sparql.prologue import LEADING_DECLARATIONS_REGEX, format_prefix_declarations, read_declarations

from .canonical import canonicalize_quads
from .plain_data import GRAPH_BLOCK_START_PATTERN

# An update of this size is parsed in a few milliseconds, so the planner need not pause for other threads.
_MAX_SHORT_UPDATE_CHARS = 32 * 1024
_MAX_CACHED_PROLOGUES = 32
_SPACE = r"[ \t\r\n]*+"
_REST_OF_BLOCK = r"[^{}]*+\}"
_SHORT_INSERT_DATA_REGEX = re.compile(
    rf"({LEADING_DECLARATIONS_REGEX})INSERT[ \t\r\n]++DATA{_SPACE}"
    rf"(?:(\{{{_REST_OF_BLOCK})|\{{{_SPACE}({GRAPH_BLOCK_START_PATTERN}{_REST_OF_BLOCK}){_SPACE}\.?{_SPACE}\}})"
    rf"{_SPACE};?{_SPACE}",
    re.IGNORECASE | re.ASCII,
)
_ENCLOSING_DEPTH = 3  # the guard counts the text itself, the braces of DATA, and those of GRAPH
_TRIG_FORMAT = RdfFormat.TRIG
_NO_QUADS: frozenset[pyoxigraph.Quad] = frozenset()


class ShortInsertDataPlanner:
    """A fast way to compute the changes of a short INSERT DATA into one graph."""

    def __init__(self, config: SparqlConfig, max_nesting: int) -> None:
        self._base_iri = config.base_iri
        self._default_prefix_declarations = format_prefix_declarations(config.prefixes)
        self._max_opening_bracket_count = max_nesting - _ENCLOSING_DEPTH
        self._split_prologue_cached = lru_cache(_MAX_CACHED_PROLOGUES)(self._split_prologue)

    def compute_delta(self, store: OxigraphStore, update: Update) -> QuadDelta | None:
        """Return the new quads of a short, valid INSERT DATA into one graph, or None for any other update."""
        text = update.sparql
        if len(text) > _MAX_SHORT_UPDATE_CHARS or "WHERE" in text:  # spares most other updates the regular expression
            return None
        match = _SHORT_INSERT_DATA_REGEX.fullmatch(text)
        if match is None or update.using_graphs or update.using_named_graphs:
            return None
        prologue, default_graph_block, named_graph_block = match.groups()
        block = default_graph_block or named_graph_block
        if block.count("(") + block.count("[") + block.count("<<") > self._max_opening_bracket_count:
            return None
        for substring in JENA_EXTENSION_IRI_SUBSTRINGS:
            if substring in text:
                return None
        if not (quads := self._parse_block(prologue, block)):
            return None
        new_quads = frozenset(filterfalse(store.__contains__, quads))
        if named_graph_block is None and update.planning_rights is ALL_RIGHTS:
            return QuadDelta(new_quads, _NO_QUADS)
        graph = quads[0].graph_name
        if is_derived_graph(graph) or not update.planning_rights.may_append(graph_name_for_rights(graph)):
            return None
        if isinstance(graph, NamedNode) and not store.contains_named_graph(graph):
            return QuadDelta(new_quads, _NO_QUADS, implicitly_created_graphs=frozenset({graph}))
        return QuadDelta(new_quads, _NO_QUADS)

    def _parse_block(self, prologue: str, block: str) -> list[pyoxigraph.Quad]:
        """Return the canonical quads of a block of TriG, or none if the block or its prologue is invalid."""
        try:
            document = ""
            for prefix, declaration in self._split_prologue_cached(prologue):
                if prefix in block:
                    document += declaration
            data = (document + block).encode()  # Oxigraph would take a string with a lone surrogate for a file.
            parser = pyoxigraph.parse(data, _TRIG_FORMAT, base_iri=self._base_iri, rename_blank_nodes=True)
            return canonicalize_quads(parser)
        except (SyntaxError, ValueError):
            return []

    def _split_prologue(self, prologue: str) -> list[tuple[str, str]]:
        """List the default declarations and those of a prologue, each after the text by which a block would use it.

        Raises:
            SyntaxError, ValueError: A declaration is invalid, which is an error even if no block uses it.
        """
        text = f"{self._default_prefix_declarations} {prologue}"
        list(pyoxigraph.parse(text.encode(), _TRIG_FORMAT, base_iri=self._base_iri))
        declarations = []
        start = 0
        for prefix, _, end in read_declarations(text):
            declarations.append(("" if prefix is None else f"{prefix}:", text[start:end]))
            start = end
        return [*declarations, ("", text[start:])]
