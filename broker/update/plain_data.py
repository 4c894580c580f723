"""Fast planner for an update that is one INSERT DATA or DELETE DATA block of any size.

Theory of operation. Between braces, TriG allows no directives and makes the last dot optional, as SPARQL does. So such
a block is a TriG document if its body has no braces, or one GRAPH block around everything. It then goes straight to
Oxigraph's TriG parser, and Python never tokenizes it. The quads are staged in batches as they are parsed, so other
threads keep running. If the TriG parser rejects the body, this planner declines, and the general planner locates the
error in the client's text.
"""

from __future__ import annotations

import contextlib
import re
from collections.abc import Callable, Generator
from functools import lru_cache

from pyoxigraph import BlankNode, Quad

from triplewire.broker.config import LimitsConfig, SparqlConfig
from triplewire.broker.model import QuadDelta, Update
from triplewire.broker.readers.engine_errors import translate_oxigraph_errors
from triplewire.broker.sparql.long_texts import CHUNK_CHARS, count_occurrences, slice_in_chunks
from triplewire.broker.sparql.oxigraph.store import OxigraphStore
from triplewire.broker.sparql.prologue import (
    LEADING_DECLARATIONS_REGEX,
    format_prefix_declarations,
    read_declarations,
)

from .staged import PendingQuadChanges
from .templates import parse_trig
from .validation import validate_update

# The body ends at the text's last brace. If a second operation follows, the body has braces that disqualify it.
_INSERT_OR_DELETE_DATA_REGEX = re.compile(
    f"(?P<prologue>{LEADING_DECLARATIONS_REGEX})"
    r"(?P<kind>INSERT|DELETE)\s+DATA\s*\{(?P<body>.*)\}\s*(?:;\s*)?",
    re.IGNORECASE | re.DOTALL,
)
_LEADING_GRAPH_BLOCK_REGEX = re.compile(
    r"\s*GRAPH\s*(?:<[^<>\s]*>|(?!_)[^\s<>{}\"'#:]*:[^\s<>{}\"'#]*)\s*\{", re.IGNORECASE
)


class InsertOrDeleteDataPlanner:
    """A fast way to compute the changes of an update that is a single INSERT DATA or DELETE DATA block.

    Args:
        config: The default base IRI and prefixes.
        limits: The limits that the guard enforces.
        yield_gil: Called between batches of quads, to let other threads use the store.
    """

    def __init__(self, config: SparqlConfig, limits: LimitsConfig, yield_gil: Callable[[], None] | None = None) -> None:
        self._config = config
        self._limits = limits
        self._yield_gil = yield_gil
        self._default_prefix_declarations = format_prefix_declarations(config.prefixes)

    def compute_delta(self, store: OxigraphStore, update: Update) -> QuadDelta | None:
        """Return the quads that a single INSERT DATA or DELETE DATA would change, or None for any other update.

        Raises:
            RequestError: The guard rejects the update, a term is too long, or the client may not write a graph.
            StoreError: Oxigraph failed.
        """
        config = self._config
        data_block = _start_parsing_data_block(update.sparql, self._default_prefix_declarations, config.base_iri)
        if data_block is None:
            return None
        is_insert, quads = data_block
        validate_update(update.sparql, update, self._limits)
        staged = PendingQuadChanges(store, update.planning_rights, self._yield_gil)
        with translate_oxigraph_errors(update.sparql, config.base_iri, config.prefixes, update=True):
            try:
                (staged.insert if is_insert else staged.delete)(quads)
            except SyntaxError:
                return None
            finally:
                quads.close()
            return staged.build_delta()


def parse_single_data_block(sparql: str, default_declarations: str, base_iri: str) -> tuple[bool, list[Quad]] | None:
    """Parse a single INSERT DATA or DELETE DATA, and return whether it inserts, and its quads.

    Return None for any other update.

    `default_declarations` are PREFIX declarations that precede those of the update.
    """
    data_block = _start_parsing_data_block(sparql, default_declarations, base_iri)
    try:
        return None if data_block is None else (data_block[0], list(data_block[1]))
    except SyntaxError:
        return None


def _start_parsing_data_block(
    sparql: str, default_declarations: str, base_iri: str
) -> tuple[bool, Generator[Quad]] | None:
    """Return whether a single INSERT DATA or DELETE DATA inserts, and a lazy parser of its quads.

    Return None for any other update. The parser may raise `SyntaxError`.
    """
    match = _INSERT_OR_DELETE_DATA_REGEX.fullmatch(sparql)
    if match is None:
        return None
    body = slice_in_chunks(sparql, *match.span("body"))
    chunks = _convert_body_to_trig(body)
    if chunks is None:
        return None
    # Parsing the default declarations takes as long as parsing two triples, so they are left out if they are unused.
    needs_defaults = len(body) > CHUNK_CHARS or any(map(body.__contains__, _list_prefixes(default_declarations)))
    prologue = f"{default_declarations if needs_defaults else ''} {match['prologue']}\n"
    quads = parse_trig((prologue, *chunks), base_iri)
    is_insert = match["kind"].upper() == "INSERT"
    return is_insert, quads if is_insert else _reject_blank_nodes(quads)


def _convert_body_to_trig(body: str) -> tuple[str, ...] | None:
    """Return the body of an INSERT DATA or DELETE DATA as chunks of TriG, or None if its meaning might change."""
    brace_counts = count_occurrences(body, "{"), count_occurrences(body, "}")
    if brace_counts == (0, 0):
        return "{", body, "}"  # No line break: a comment that hides the client's brace must hide this one too.
    if brace_counts == (1, 1) and _LEADING_GRAPH_BLOCK_REGEX.match(body) and _last_nonspace_character(body) == "}":
        return (body,)
    return None


def _last_nonspace_character(text: str) -> str:
    return (text[-CHUNK_CHARS:].rstrip() or text.rstrip())[-1:]


@lru_cache(maxsize=8)
def _list_prefixes(prologue: str) -> tuple[str, ...]:
    return tuple(f"{declaration.prefix}:" for declaration in read_declarations(prologue))


def _reject_blank_nodes(quads: Generator[Quad]) -> Generator[Quad]:
    with contextlib.closing(quads):
        for quad in quads:
            if BlankNode in map(type, (quad.subject, quad.object, quad.graph_name)):
                raise SyntaxError("DELETE DATA has a blank node")
            yield quad
