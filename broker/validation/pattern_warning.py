"""The warning about an `sh:pattern` for a datatype whose literals the store rewrites, as it stores 5.0e0 as 5."""

from __future__ import annotations

import contextlib
import logging
from collections.abc import Iterable
from functools import partial

from triplewire.broker.model import Term
from triplewire.broker.values.listings import shorten_listing

from .literals import has_canonical_form
from .omissions import MAX_LISTED_PARTS
from .reachability import find_reachable
from .shapes_graph import MalformedValue, ShapesGraph
from .vocabulary import sh

log = logging.getLogger("triplewire.broker.validation")


def warn_of_patterns_on_rewritten_literals(graph: ShapesGraph, shape_nodes: Iterable[Term]) -> None:
    """Log the shapes that combine a pattern with a datatype that the store rewrites, also in nested node shapes."""
    descriptions = []
    for node in shape_nodes:
        own_patterns = graph.get_values(node, sh("pattern"))
        if not (own_patterns or graph.get_values(node, sh("datatype"))):
            continue
        group = find_reachable([node], partial(_list_nested_node_shapes, graph))
        if not any(graph.get_values(member, sh("pattern")) for member in group):
            continue
        typed_members = group if own_patterns else [node]
        datatypes = {datatype for member in typed_members for datatype in graph.get_values(member, sh("datatype"))}
        if names := sorted(map(graph.format_term, filter(has_canonical_form, datatypes))):
            descriptions.append(f"{graph.locate(node)}: {', '.join(names)}")
    if descriptions:
        log.warning(
            'sh:pattern sees a literal as it is stored, such as "5" for "5.0"^^xsd:double or "7" for "007"^^xsd:int, '
            "so these shapes may reject valid data; allow that form, or use sh:minInclusive and sh:maxInclusive: %s",
            "; ".join(shorten_listing(sorted(descriptions), MAX_LISTED_PARTS)),
        )


def _list_nested_node_shapes(graph: ShapesGraph, node: Term) -> list[Term]:
    """Return the shapes that a shape applies to its own values."""
    nested = [*graph.get_values(node, sh("node")), *graph.get_values(node, sh("not"))]
    for name in "and", "or", "xone":
        for head in graph.get_values(node, sh(name)):
            with contextlib.suppress(MalformedValue):  # the reader has reported it
                nested += graph.read_list(head)
    return [shape for shape in nested if not graph.get_values(shape, sh("path"))]
