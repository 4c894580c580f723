"""The updates with which the web interface imports the readings of a file.

They replace an observation's result by the rule of `loading/corrections.py`. That module first queries the broker, but
the process that reads the page's file has no connection to it. So here the update itself finds the stored results.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from typing import Final

from triplewire.clients.historic.plain.evaluation import Quad
from triplewire.clients.historic.short_mapping.names import QUDT

from .lexical import RDF_TYPE, SOSA_RESULT, SOSA_SIMPLE_RESULT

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


def build_removal(quads: Sequence[Quad]) -> str:
    """Return the operation that deletes the stored results which `quads` replace.

    A result with a unit is always deleted, because the update then inserts all its parts again.
    """
    subjects_with_units = {subject for subject, predicate, _ in quads if predicate == SOSA_RESULT}
    rows = " ".join(
        f"({subject} {'UNDEF' if subject in subjects_with_units else value})"
        for subject, predicate, value in quads
        if predicate == SOSA_SIMPLE_RESULT
    )
    quantity = f"?o {SOSA_RESULT} ?r . ?r a <{QUDT}QuantityValue> ; <{QUDT}numericValue> ?number ; <{QUDT}unit> ?unit"
    is_own = 'REPLACE(STR(?o), "observation/", "result/") = REPLACE(STR(?r), "observation/", "result/")'
    return (
        f"DELETE {{ ?o {SOSA_SIMPLE_RESULT} ?old . {quantity} }} WHERE {{ VALUES (?o ?new) {{ {rows} }} "
        f"?o {SOSA_SIMPLE_RESULT} ?old FILTER (!BOUND(?new) || !sameTerm(?old, ?new)) "
        f"OPTIONAL {{ {quantity} FILTER ({is_own}) }} }}"
    )
