"""The updates with which the web interface imports the readings of a file."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from typing import Final

from triplewire.broker.values.units import QUDT
from triplewire.clients.historic.plain.evaluation import Quad

from .lexical import RDF_TYPE, SOSA, SOSA_RESULT, SOSA_SIMPLE_RESULT

_SUBJECTS_PER_UPDATE: Final = 1000  # Other clients' updates can run between the batches.
_READINGS_PER_QUERY: Final = 1000
_RESULT_TIME: Final = f"<{SOSA}resultTime>"
_UNIT: Final = f"<{QUDT}unit>"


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


def build_replacement_queries(quads: Sequence[Quad]) -> list[str]:
    """Return queries whose values of ?count add up to the stored readings that get another result or time."""
    value_by_observation = {subject: value for subject, predicate, value in quads if predicate == SOSA_SIMPLE_RESULT}
    result_by_observation = {subject: value for subject, predicate, value in quads if predicate == SOSA_RESULT}
    unit_by_result = {subject: value for subject, predicate, value in quads if predicate == _UNIT}
    time_by_observation = {subject: value for subject, predicate, value in quads if predicate == _RESULT_TIME}
    rows = [
        f"({observation} {value} {time_by_observation[observation]} "
        f"{unit_by_result.get(result_by_observation.get(observation, ''), 'UNDEF')})"
        for observation, value in value_by_observation.items()
    ]
    has_other_unit = (
        f"EXISTS {{ ?o {SOSA_RESULT}/{_UNIT} ?oldUnit }} "
        f"&& (!BOUND(?unit) || NOT EXISTS {{ ?o {SOSA_RESULT}/{_UNIT} ?unit }})"
    )
    return [
        f"SELECT (COUNT(DISTINCT ?o) AS ?count) {{ "
        f"VALUES (?o ?new ?time ?unit) {{ {' '.join(rows[start : start + _READINGS_PER_QUERY])} }} "
        f"?o {SOSA_SIMPLE_RESULT} ?old OPTIONAL {{ ?o {_RESULT_TIME} ?oldTime }} "
        f"FILTER (!sameTerm(?old, ?new) || !sameTerm(?oldTime, ?time) || ({has_other_unit})) }}"
        for start in range(0, len(rows), _READINGS_PER_QUERY)
    ]


def build_sensor_queries(sensor: str, observations: Sequence[str]) -> list[str]:
    """Return queries whose values of ?count add up to the stored readings of a sensor, apart from `observations`."""
    pattern = f"?o <{SOSA}madeBySensor> <{sensor}>"
    queries = [f"SELECT (COUNT(*) AS ?count) {{ {pattern} }}"]
    for start in range(0, len(observations), _READINGS_PER_QUERY):
        iris = "> <".join(observations[start : start + _READINGS_PER_QUERY])
        queries.append(f"SELECT (-COUNT(*) AS ?count) {{ VALUES ?o {{ <{iris}> }} {pattern} }}")
    return queries


def build_insertion(quads: Sequence[Quad]) -> str:
    """Return the operation that inserts `quads`."""
    pairs_by_subject: dict[str, list[str]] = {}
    for subject, predicate, value in quads:
        pairs_by_subject.setdefault(subject, []).append(f"{'a' if predicate == RDF_TYPE else predicate} {value}")
    statements = "".join(f"{subject} {' ; '.join(pairs)} .\n" for subject, pairs in pairs_by_subject.items())
    return f"INSERT DATA {{\n{statements}}}"
