"""A short INSERT DATA into one graph, as sensors send it, goes straight to Oxigraph's TriG reader.

Without its two words, such an update is a TriG document.  Between braces TriG has no directives and lets the last dot
go, as SPARQL does.  Whatever is in doubt, or wrong, goes the longer way, which also says what is wrong.
"""

from __future__ import annotations

import re
from itertools import filterfalse

import pyoxigraph
from pyoxigraph import NamedNode, RdfFormat

from triplewire.broker.config import SparqlConfig
from triplewire.broker.model import QuadDelta, Update
from triplewire.broker.rights import ALL, name_of
from triplewire.broker.sparql.guard import JENA_MARKS
from triplewire.broker.sparql.prologue import DECLARATIONS, declarations

from .canonical import are_canonical, canonical
from .plain_data import GRAPH_BLOCK_START

# Characters; they are read in some milliseconds at most, without a pause.
_SHORT = 32 * 1024
_SPACE = r"[ \t\r\n]*+"
_BLOCK = r"[^{}]*+\}"
_INSERT = re.compile(
    rf"({DECLARATIONS})INSERT[ \t\r\n]++DATA{_SPACE}"
    rf"(?:(\{{{_BLOCK})|\{{{_SPACE}({GRAPH_BLOCK_START}{_BLOCK}){_SPACE}\.?{_SPACE}\}}){_SPACE};?{_SPACE}",
    re.IGNORECASE | re.ASCII,
)
_BRACKETS, _BRACES = ("(", "[", "<<"), 2
_TRIG = RdfFormat.TRIG
_NOTHING: frozenset[pyoxigraph.Quad] = frozenset()


class ShortDataPlanner:
    """Finds the exact change of such updates."""

    def __init__(self, config: SparqlConfig, nesting: int) -> None:
        """No text has more brackets than the `nesting` that is allowed, so the guard would let each pass."""
        self._base_iri = config.base_iri
        self._declared = f"{declarations(config.prefixes)} "
        self._names = tuple(f"{name}:" for name in config.prefixes)
        self._brackets = nesting - _BRACES

    def plan(self, store: pyoxigraph.Store, update: Update) -> QuadDelta | None:
        """What an update will change; None where it is not such a one."""
        text = update.sparql
        found = _INSERT.fullmatch(text) if len(text) <= _SHORT else None
        if found is None or update.using_graphs or update.using_named_graphs:
            return None
        prologue, in_default, in_named = found.groups()
        block, has = in_default or in_named, text.__contains__
        if sum(map(block.count, _BRACKETS)) > self._brackets or any(map(has, JENA_MARKS)):
            return None
        # To read the declarations takes as long as two triples do
        declared = self._declared if any(map(block.__contains__, self._names)) else ""
        try:
            document = f"{declared}{prologue}{block}".encode()
            quads = list(pyoxigraph.parse(document, _TRIG, base_iri=self._base_iri, rename_blank_nodes=True))
        except (SyntaxError, ValueError):
            return None
        if not quads:
            return None
        if not are_canonical(quads):
            quads = canonical(quads)
        new = frozenset(filterfalse(store.__contains__, quads))
        if in_named is None and update.rights is ALL:
            return QuadDelta(new, _NOTHING)
        graph = quads[0].graph_name
        if not update.rights.may_append(name_of(graph)):
            return None
        if isinstance(graph, NamedNode) and not store.contains_named_graph(graph):
            return QuadDelta(new, _NOTHING, implied=frozenset({graph}))
        return QuadDelta(new, _NOTHING)
