"""The updates with which the web interface imports the readings of a file."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from typing import Final

from triplewire.clients.historic.plain.evaluation import Quad

from .lexical import RDF_TYPE, SOSA_RESULT

_SUBJECTS_PER_UPDATE: Final = 1000  # Other clients' updates can run between the batches.


def split_into_batches(quads: Sequence[Quad]) -> Iterator[list[Quad]]:
    """Yield the triples of each request. A draft names no graph.

    An observation and its result are in the same request, because retention may delete the observation at once.
    """
    observation_by_result = {value: subject for subject, predicate, value in quads if predicate == SOSA_RESULT}
    quads_by_owner: dict[str, list[Quad]] = {}
    for quad in quads:
        quads_by_owner.setdefault(observation_by_result.get(quad[0], quad[0]), []).append(quad)
    batch: list[Quad] = []
    subjects: set[str] = set()
    for own_quads in quads_by_owner.values():
        batch += own_quads
        subjects.update(quad[0] for quad in own_quads)
        if len(subjects) >= _SUBJECTS_PER_UPDATE:
            yield batch
            batch = []
            subjects.clear()
    if batch:
        yield batch


def build_insertion(quads: Sequence[Quad]) -> str:
    """Return the operation that inserts `quads`."""
    pairs_by_subject: dict[str, list[str]] = {}
    for subject, predicate, value in quads:
        pairs_by_subject.setdefault(subject, []).append(f"{'a' if predicate == RDF_TYPE else predicate} {value}")
    statements = "".join(f"{subject} {' ; '.join(pairs)} .\n" for subject, pairs in pairs_by_subject.items())
    return f"INSERT DATA {{\n{statements}}}"
