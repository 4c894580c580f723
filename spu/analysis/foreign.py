"""What is known of a query that another engine answers: less, as only what the standard fixes is sure.

DESCRIBE is what each engine likes, functions by name and quoted triples too.  Whether the default graph shows what is in the
named graphs is the engine's affair, unless graphs are said to be apart.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from dataclasses import replace

from triplewire.broker.model import Query, QueryForm
from triplewire.broker.sparql.tree import Call, TreeNode, walk

from .analysis import Analysis, analyse
from .reasons import FullEvaluationReason


def analyse_foreign(
    query: Query,
    base_iri: str | None = None,
    prefixes: Mapping[str, str] | None = None,
    *,
    graphs_apart: bool = False,
) -> Analysis:
    """What is known of a query, whichever engine answers it; it never raises."""
    found = analyse(query, base_iri, prefixes, union_default_graph=not graphs_apart)
    if found.anything:
        return found
    reasons = tuple(_reasons(found))
    return replace(found, volatile=reasons, wellness=(*found.wellness, *reasons)) if reasons else found


def _reasons(analysis: Analysis) -> list[FullEvaluationReason]:
    reasons = []
    if analysis.form is QueryForm.DESCRIBE:
        reasons.append(FullEvaluationReason.REMOTE_DESCRIBE)
    if analysis.features:
        reasons.append(FullEvaluationReason.REMOTE_TRIPLE_TERMS)
    # In the tree of the shape, the IRI of a cast is a placeholder. Only the query's own tree tells a cast from an extension.
    if _calls_extension(analysis.nodes()) and _calls_extension(walk(analysis.parse().root)):
        reasons.append(FullEvaluationReason.REMOTE_EXTENSION_FUNCTION)
    return reasons


def _calls_extension(nodes: Iterable[TreeNode]) -> bool:
    return any(isinstance(node, Call) and node.is_extension for node in nodes)
