"""Finds out which readings of an import a dataset has.

A *reading* here is a subject of the class `sosa:Observation` or `qudt:QuantityValue`. Parts keep the lines of a subject
together, so the dataset is asked for a batch of subjects at a time. The answer goes into a small store, which compares
literals as the dataset does.

Most imports share few readings with the dataset, or none. So `select_shared_readings` first asks only which of the
readings exist, which costs a small fraction of the load.
"""

from __future__ import annotations

import re
from collections import Counter
from collections.abc import Callable, Collection, Iterable, Iterator, Sequence
from dataclasses import dataclass
from functools import cached_property
from io import BytesIO
from itertools import chain, groupby, islice, pairwise
from typing import Final, Protocol

from pyoxigraph import DefaultGraph, NamedNode, Quad, RdfFormat, parse

from triplewire.broker.model.dataset_facts import DatasetFacts
from triplewire.broker.sparql.oxigraph.store import OxigraphStore
from triplewire.broker.values.namespaces import RDF
from triplewire.broker.values.units import QUDT
from triplewire.clients.historic.lexical import SOSA
from triplewire.clients.solutions import Solution
from triplewire.clients.sparql import SparqlClient

from .retries import send_with_retries

_TYPE: Final = NamedNode(f"{RDF}type")
_OBSERVATION: Final = NamedNode(f"{SOSA}Observation")
_MADE_BY_SENSOR: Final = NamedNode(f"{SOSA}madeBySensor")
_OBSERVATION_MARKER: Final = f"> {_TYPE} {_OBSERVATION} ".encode()
_RESULT_LINK_REGEX: Final = re.compile(rf"^(\S+) <{re.escape(SOSA)}hasResult> (<[^>]*>)".encode(), re.MULTILINE)
_RESULT_MARKER: Final = f"> {_TYPE} <{QUDT}QuantityValue> ".encode()
_SUBJECTS_PER_BATCH: Final = 1000
_SUBJECT_REGEX: Final = re.compile(rb'<([^<>"\s]*)> ')
_NAMED_GRAPH_REGEX: Final = re.compile(rb'^\S+ \S+ (?:<[^>]*>|".*"\S*) <[^>]*> \.$', re.MULTILINE)


@dataclass(frozen=True, slots=True)
class ImportedQuads:
    """The N-Quads of an import, in blocks of whole lines that are sorted by subject. `graph` gets the triples."""

    read_blocks: Callable[[], Iterable[bytes]]
    graph: str | None = None


class QuadLookup(Protocol):
    """A reader of the dataset that an import loads into."""

    def is_empty(self) -> bool:
        """Return True only if there are no readings to look up."""

    def find_subjects(self, subjects: Sequence[str], *, in_named_graphs: bool) -> Iterable[str]:
        """Return the `subjects` with quads, in angle brackets: either in the default graph or in any named graph."""

    def find_quads(self, subjects: Sequence[str], *, in_named_graphs: bool) -> Iterable[Quad]:
        """Return the quads of `subjects`, either in the default graph or in all named graphs."""

    def has_readings_of(self, sensor: str) -> bool:
        """Return whether any graph has an observation of the sensor with this IRI."""


class BrokerLookup:
    """A `QuadLookup` for a running broker. After the first response, failed queries are retried as during a load.

    With `sparql.union_default_graph`, a pattern outside of GRAPH matches a triple once for each graph that has it.

    Attributes:
        has_doubts: Whether a named graph's triple was taken to be in the default graph too, because the server does not
            say whether that is a union. An import then does not own the triple, and its undo keeps it.
    """

    def __init__(self, client: SparqlClient, retry_timeout_s: float) -> None:
        self.has_doubts = False
        self.client = client
        self.retry_timeout_s = retry_timeout_s
        self._has_answered = False

    @cached_property
    def facts(self) -> DatasetFacts:
        """What the broker says about its dataset."""
        return self.client.dataset_facts()

    def is_empty(self) -> bool:
        """Query whether no graph has an observation. Raises `ClientError`, as the other methods do."""
        pattern = f"?s a {_OBSERVATION}"
        return not self._select(f"SELECT ?s {{ {{ {pattern} }} UNION {{ GRAPH ?g {{ {pattern} }} }} }} LIMIT 1")

    def find_subjects(self, subjects: Sequence[str], *, in_named_graphs: bool) -> list[str]:
        """Query which of `subjects` have quads."""
        return [str(row["s"]) for row in self._select_quads("DISTINCT ?s", subjects, in_named_graphs=in_named_graphs)]

    def find_quads(self, subjects: Sequence[str], *, in_named_graphs: bool) -> list[Quad]:
        """Query the quads of `subjects`."""
        rows = self._select_quads("*", subjects, in_named_graphs=in_named_graphs)
        quads = [Quad(row["s"], row["p"], row["o"], row.get("g")) for row in rows]  # type: ignore[arg-type]
        if in_named_graphs or not quads or self.facts.has_union is False:
            return quads
        named = self.find_quads(subjects, in_named_graphs=True)
        certain = Counter(quads) - Counter(Quad(quad.subject, quad.predicate, quad.object) for quad in named)
        if self.facts.has_union:
            return list(certain)
        self.has_doubts |= len(certain) < len(set(quads))
        return quads

    def has_readings_of(self, sensor: str) -> bool:
        """Query whether any graph has an observation of a sensor."""
        pattern = f"?s {_MADE_BY_SENSOR} <{sensor}>"
        return bool(self._select(f"SELECT ?s {{ {{ {pattern} }} UNION {{ GRAPH ?g {{ {pattern} }} }} }} LIMIT 1"))

    def _select_quads(self, projection: str, subjects: Sequence[str], *, in_named_graphs: bool) -> list[Solution]:
        pattern = "GRAPH ?g { ?s ?p ?o }" if in_named_graphs else "?s ?p ?o"
        return self._select(f"SELECT {projection} {{ VALUES ?s {{ <{'> <'.join(subjects)}> }} {pattern} }}")

    def _select(self, query: str) -> list[Solution]:
        if self._has_answered:
            return send_with_retries(lambda: self.client.select(query), self.retry_timeout_s, lambda: "try again")
        rows = self.client.select(query)
        self._has_answered = True
        return rows


class StoreLookup:
    """A `QuadLookup` for a store in this process, such as that of a stopped broker."""

    def __init__(self, store: OxigraphStore) -> None:
        self._store = store

    def is_empty(self) -> bool:
        """Return whether the store has no quads."""
        return next(iter(self._store), None) is None

    def find_subjects(self, subjects: Sequence[str], *, in_named_graphs: bool) -> set[str]:
        """Return the `subjects` that have quads."""
        return {str(quad.subject) for quad in self.find_quads(subjects, in_named_graphs=in_named_graphs)}

    def find_quads(self, subjects: Sequence[str], *, in_named_graphs: bool) -> list[Quad]:
        """Return the quads of `subjects`."""
        return [
            quad
            for subject in subjects
            for quad in self._store.quads_for_pattern(NamedNode(subject), None, None)
            if isinstance(quad.graph_name, DefaultGraph) != in_named_graphs
        ]

    def has_readings_of(self, sensor: str) -> bool:
        """Return whether any graph has an observation of a sensor."""
        return next(iter(self._store.quads_for_pattern(None, _MADE_BY_SENSOR, NamedNode(sensor))), None) is not None


def has_observations(lines: Iterable[bytes]) -> bool:
    """Return whether lines or blocks of N-Quads have an observation."""
    return any(_OBSERVATION_MARKER in line for line in lines)


def read_readings(quads: ImportedQuads) -> Iterator[list[bytes]]:
    """Yield the lines of each reading of an import, with the graph into which the import puts them."""
    return read_subjects(
        quads, lambda lines: _OBSERVATION_MARKER in (text := b"".join(lines)) or _RESULT_MARKER in text
    )


def read_subjects(quads: ImportedQuads, is_wanted: Callable[[list[bytes]], bool]) -> Iterator[list[bytes]]:
    """Yield the lines of each wanted subject of an import, with the graph into which the import puts them."""
    all_lines = chain.from_iterable(map(BytesIO, quads.read_blocks()))
    for _, group in groupby(all_lines, key=lambda line: line[: line.find(b" ")]):
        lines = list(group)
        if is_wanted(lines) and _SUBJECT_REGEX.match(lines[0]):
            yield lines if quads.graph is None else [_add_graph(line, quads.graph) for line in lines]


def read_result_links(quads: ImportedQuads) -> Iterator[tuple[bytes, bytes]]:
    """Yield each observation of an import with its result, both in angle brackets."""
    for block in quads.read_blocks():
        yield from _RESULT_LINK_REGEX.findall(block)


def get_subject(lines: Sequence[bytes]) -> bytes:
    """Return the subject of a reading, in angle brackets."""
    return lines[0].partition(b" ")[0]


def select_shared_readings(quads: ImportedQuads, lookup: QuadLookup) -> Iterator[list[bytes]]:
    """Yield the readings of an import that the dataset has too, perhaps with other quads, and their results."""
    if not has_observations(quads.read_blocks()) or lookup.is_empty():
        return
    subjects: set[bytes] = set()
    readings = _list_readings(quads)
    while batch := list(islice(readings, _SUBJECTS_PER_BATCH)):
        iris = [iri for iri, _ in batch]
        for in_named_graphs in {is_in_named_graph for _, is_in_named_graph in batch}:
            subjects.update(map(str.encode, lookup.find_subjects(iris, in_named_graphs=in_named_graphs)))
    if subjects:
        yield from read_with_results(quads, subjects)


def read_with_results(quads: ImportedQuads, subjects: Collection[bytes]) -> Iterator[list[bytes]]:
    """Yield the lines of some subjects of an import, which are in angle brackets, and of their results."""
    wanted = {*subjects, *(result for subject, result in read_result_links(quads) if subject in subjects)}
    return read_subjects(quads, lambda lines: get_subject(lines) in wanted)


def _list_readings(quads: ImportedQuads) -> Iterator[tuple[str, bool]]:
    """Yield the IRI of each reading, and whether it goes into a named graph. Other lines are not looked at."""
    for block, mark in (
        (block, mark) for block in quads.read_blocks() for mark in (_OBSERVATION_MARKER, _RESULT_MARKER)
    ):
        for before, after in pairwise(block.split(mark)):
            if match := _SUBJECT_REGEX.fullmatch(before.rpartition(b"\n")[2] + b"> "):
                yield match[1].decode(), quads.graph is not None or after.startswith(b"<")


def _add_graph(line: bytes, graph: str) -> bytes:
    if _NAMED_GRAPH_REGEX.match(line):
        return line
    return line.rstrip().removesuffix(b".") + f"<{graph}> .\n".encode()


def batch_readings(readings: Iterable[list[bytes]]) -> Iterator[list[list[bytes]]]:
    """Group readings into batches for one request each, leaving out those without lines."""
    filled = filter(None, readings)
    while batch := list(islice(filled, _SUBJECTS_PER_BATCH)):
        yield batch


def fetch_subjects(batch: Sequence[list[bytes]], lookup: QuadLookup) -> OxigraphStore | None:
    """Return a store with the dataset's quads about the subjects in `batch`, or None if there are none."""
    subjects = [get_subject(lines)[1:-1].decode() for lines in batch]
    named_count = len(_NAMED_GRAPH_REGEX.findall(b"".join(map(b"".join, batch))))
    quads: list[Quad] = []
    if named_count:
        quads += lookup.find_quads(subjects, in_named_graphs=True)
    if named_count < sum(map(len, batch)):
        quads += lookup.find_quads(subjects, in_named_graphs=False)
    if not quads:
        return None
    store = OxigraphStore()
    store.extend(quads)
    return store


def parse_lines(readings: Iterable[list[bytes]]) -> dict[bytes, Quad]:
    """Return the quad of each line of some readings. Raises `SyntaxError`."""
    lines = list(chain.from_iterable(readings))
    return dict(zip(lines, parse(b"".join(lines), RdfFormat.N_QUADS), strict=True))


def has_stored_line(readings: Iterable[list[bytes]], lookup: QuadLookup) -> bool:
    """Return whether the dataset has any line of `readings`."""
    for batch in () if lookup.is_empty() else batch_readings(readings):
        stored = fetch_subjects(batch, lookup)
        if stored is not None and any(quad in stored for quad in parse_lines(batch).values()):
            return True
    return False
