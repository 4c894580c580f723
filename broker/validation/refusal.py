"""The error for an update that would add violations."""

from __future__ import annotations

import heapq
from collections.abc import Mapping

from pyoxigraph import Literal, NamedNode, Quad

from triplewire.broker.dataset.dataset import Dataset
from triplewire.broker.errors import ValidationFailed
from triplewire.broker.model import QuadDelta, Term
from triplewire.broker.model.derived_graphs import DerivedKind, may_read_report
from triplewire.broker.rights import CALLER_NAMESPACE, Rights, graph_name_for_rights

from .new_violations import Violation, find_new_violations
from .vocabulary import PATH_TEXT, sh

_MAX_RETURNED_RESULTS = 20
_MAX_DESCRIBED_RESULTS = 3
_RETURNED_NAMES_BY_PROPERTY = {PATH_TEXT: "pathText"} | {
    sh(name): name
    for name in ("focusNode", "resultPath", "value", "resultMessage", "sourceShape", "sourceConstraintComponent")
}


def find_refusal(delta: QuadDelta, rights: Rights, dataset: Dataset) -> ValidationFailed | None:
    """Return the error for an unwritten delta that adds violations to a report, or None if it adds none.

    The error neither lists nor counts the violations in reports that `rights` do not allow reading.
    """
    violations = _omit_unchanged_own_graphs(find_new_violations(delta, dataset), delta)
    if not violations:
        return None
    readable = [violation for violation in violations if may_read_report(rights, violation.source)]
    if not readable:
        return ValidationFailed("the update would violate the shapes, so nothing has changed")
    results: dict[object, dict[str, Term]] = {
        (result, report): {"graph": source} if isinstance(source, NamedNode) else {}
        for result, report, source in heapq.nsmallest(_MAX_RETURNED_RESULTS, readable, key=str)
    }
    for quad in delta.inserted:
        name = _RETURNED_NAMES_BY_PROPERTY.get(quad.predicate)
        if name is not None and (terms := results.get((quad.subject, quad.graph_name))) is not None:
            terms[name] = min(terms.get(name, quad.object), quad.object, key=_rank_message)
    ordered = sorted(results.values(), key=_describe_result)
    examples = "; ".join(map(_describe_result, ordered[:_MAX_DESCRIBED_RESULTS]))
    count = "a violation" if len(readable) == 1 else f"{len(readable)} violations"
    ellipsis = "; …" if len(readable) > _MAX_DESCRIBED_RESULTS else ""
    return ValidationFailed(f"the update would add {count}, so nothing has changed: {examples}{ellipsis}", ordered)


def _omit_unchanged_own_graphs(violations: list[Violation], delta: QuadDelta) -> list[Violation]:
    """Leave out the violations that a change of the default graph alone causes in a user's own graph.

    Otherwise, a user could block the changes of shared data, and a refusal would reveal what that user has stored.
    """
    sources = {violation.source for violation in violations}
    unchanged = {graph for graph in sources if graph_name_for_rights(graph).startswith(CALLER_NAMESPACE)}
    if not unchanged:
        return violations
    for quads in (delta.inserted, delta.deleted):
        for quad in quads:
            graph = quad.graph_name
            if isinstance(graph, NamedNode) and graph in unchanged:
                marker = Quad(quad.subject, quad.predicate, quad.object, DerivedKind.INFERRED.name_graph(graph))
                if marker not in quads:
                    unchanged.remove(graph)
    return [violation for violation in violations if violation.source not in unchanged]


def _rank_message(message: Term) -> tuple[bool, str]:
    """Put a message without a language, or in English, before its translations."""
    language = (message.language or "en") if isinstance(message, Literal) else ""
    return language.partition("-")[0] != "en", str(message)


def _describe_result(terms: Mapping[str, Term]) -> str:
    message = terms["resultMessage"]
    assert isinstance(message, Literal)
    value = f", found {terms['value']!s:.200}" if terms.get("value", terms["focusNode"]) != terms["focusNode"] else ""
    return f"{terms['focusNode']!s:.200}: {message.value:.300}{value}"
