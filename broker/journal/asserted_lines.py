"""The part of a record that its author asked for, without what inference and validation added to the same record.

An inferred quad has a *marker*, which is the same triple in the source graph's derived graph. So a quad is asserted if
it is in the dataset and its marker is not, and every change of either appears in a record.
"""

from __future__ import annotations

from collections.abc import Iterable

from pyoxigraph import Quad

from triplewire.broker.model.derived_graphs import DERIVED_NAME_PREFIXES, DerivedKind, parse_derived_graph

from .quad_lines import parse_quads, serialize_quads

_INFERRED_GRAPH_TEXT, _REPORT_GRAPH_TEXT = (f" <{prefix}".encode() for prefix in DERIVED_NAME_PREFIXES)


def select_asserted_lines(deleted: Iterable[bytes], inserted: Iterable[bytes]) -> tuple[set[bytes], set[bytes]]:
    """Return the lines that a record's quads stop asserting, and those that they start to assert.

    A caller may pass only the lines with certain subjects and predicates.
    """
    retracted, unmarked = _split_off_markers(deleted)
    asserted, marked = _split_off_markers(inserted)
    # If a marker changes without its quad, the quad stays and switches between asserted and inferred.
    for lines, markers, opposite_lines in ((retracted, unmarked, asserted), (asserted, marked, retracted)):
        for line in markers:
            if line in lines:
                lines.remove(line)
            else:
                opposite_lines.add(line)
    return retracted, asserted


def parse_line(line: bytes) -> Quad:
    """Parse one line of a record."""
    (quad,) = parse_quads(line)
    return quad


def _split_off_markers(lines: Iterable[bytes]) -> tuple[set[bytes], list[bytes]]:
    """Return the lines outside of derived graphs, and the lines of the quads that the markers among `lines` mark."""
    ordinary_lines = set()
    marked_lines = []
    for line in lines:
        if _INFERRED_GRAPH_TEXT in line or _REPORT_GRAPH_TEXT in line:
            quad = parse_line(line)
            if (derived := parse_derived_graph(quad.graph_name)) is not None:
                if derived.kind is DerivedKind.INFERRED:
                    marked_quad = Quad(quad.subject, quad.predicate, quad.object, derived.source)
                    marked_lines.append(serialize_quads([marked_quad]))
                continue
        ordinary_lines.add(line)
    return ordinary_lines, marked_lines
