"""Finds out which readings of an import a dataset has.

A *reading* here is a subject of the class `sosa:Observation` or `qudt:QuantityValue`. Parts keep the lines of a subject
together, so the dataset is asked for a batch of subjects at a time. The answer goes into a small store, which compares
literals as the dataset does.

Most imports share few observations with the dataset, or none. So `select_shared_readings` first asks only which of the
observations exist, which costs a small fraction of the load.
"""

from __future__ import annotations

import re
from collections import Counter
from collections.abc import Callable, Iterable, Iterator, Sequence
from dataclasses import dataclass
from io import BytesIO
from itertools import chain, groupby, islice, pairwise
from typing import Final, Protocol

from pyoxigraph import DefaultGraph, NamedNode, Quad, RdfFormat, Store, parse

from triplewire.broker.values.namespaces import RDF
from triplewire.clients.historic.lexical import SOSA
from triplewire.clients.historic.short_mapping.names import QUDT
from triplewire.clients.solutions import Solution
from triplewire.clients.sparql import SparqlClient

from .retries import send_with_retries

_TYPE: Final = NamedNode(f"{RDF}type")
_OBSERVATION: Final = NamedNode(f"{SOSA}Observation")
_OBSERVATION_MARK: Final = f"> {_TYPE} {_OBSERVATION} ".encode()
_RESULT_LINK_REGEX: Final = re.compile(rf"^(\S+) <{re.escape(SOSA)}hasResult> (<[^>]*>)".encode(), re.MULTILINE)
_RESULT_MARK: Final = f"> {_TYPE} <{QUDT}QuantityValue> ".encode()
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

    def find_observations(self, subjects: Sequence[str], *, in_named_graphs: bool) -> Iterable[str]:
        """Return the `subjects` that are observations, either in the default graph or in any named graph."""

    def find_quads(self, subjects: Sequence[str], *, in_named_graphs: bool) -> Iterable[Quad]:
        """Return the quads of `subjects`, either in the default graph or in all named graphs."""


class BrokerLookup:
    """A `QuadLookup` for a running broker. After the first response, failed queries are retried as during a load.

    With `sparql.union_default_graph`, a pattern outside of GRAPH matches a triple once for each graph that has it. No
    query reveals that setting, but `is_in_default_graph` does, if it is asked for a triple that would match only once.
    """

    def __init__(
        self,
        client: SparqlClient,
        retry_timeout_s: float,
        is_in_default_graph: Callable[[Quad], bool] = lambda _: True,
    ) -> None:
        self._is_in_default_graph = is_in_default_graph
        self._has_union: bool | None = None
        self._client = client
        self._retry_timeout_s = retry_timeout_s
        self._has_answered = False

    def is_empty(self) -> bool:
        """Query whether no graph has an observation. Raises `ClientError`, as the other methods do."""
        pattern = f"?s a {_OBSERVATION}"
        return not self._select(f"SELECT ?s {{ {{ {pattern} }} UNION {{ GRAPH ?g {{ {pattern} }} }} }} LIMIT 1")

    def find_observations(self, subjects: Sequence[str], *, in_named_graphs: bool) -> list[str]:
        """Query which of `subjects` are observations."""
        rows = self._select_for_subjects(subjects, f"?s a {_OBSERVATION}", in_named_graphs=in_named_graphs)
        return [str(row["s"])[1:-1] for row in rows]

    def find_quads(self, subjects: Sequence[str], *, in_named_graphs: bool) -> list[Quad]:
        """Query the quads of `subjects`."""
        rows = self._select_for_subjects(subjects, "?s ?p ?o", in_named_graphs=in_named_graphs)
        quads = [Quad(row["s"], row["p"], row["o"], row.get("g")) for row in rows]  # type: ignore[arg-type]
        if in_named_graphs or not quads or self._has_union is False:
            return quads
        named = self.find_quads(subjects, in_named_graphs=True)
        remaining = Counter(quads) - Counter(Quad(quad.subject, quad.predicate, quad.object) for quad in named)
        doubtful = next((quad for quad in quads if quad not in remaining and isinstance(quad.object, NamedNode)), None)
        if doubtful is not None and self._has_union is None:
            self._has_union = not self._is_in_default_graph(doubtful)
        return quads if self._has_union is False else list(remaining)

    def _select_for_subjects(self, subjects: Sequence[str], pattern: str, *, in_named_graphs: bool) -> list[Solution]:
        if in_named_graphs:
            pattern = f"GRAPH ?g {{ {pattern} }}"
        return self._select(f"SELECT * {{ VALUES ?s {{ <{'> <'.join(subjects)}> }} {pattern} }}")

    def _select(self, query: str) -> list[Solution]:
        if self._has_answered:
            return send_with_retries(lambda: self._client.select(query), self._retry_timeout_s, lambda: "try again")
        rows = self._client.select(query)
        self._has_answered = True
        return rows


class StoreLookup:
    """A `QuadLookup` for a store in this process, such as that of a stopped broker."""

    def __init__(self, store: Store) -> None:
        self._store = store

    def is_empty(self) -> bool:
        """Return whether the store has no quads."""
        return next(iter(self._store), None) is None

    def find_observations(self, subjects: Sequence[str], *, in_named_graphs: bool) -> list[str]:
        """Return the `subjects` that are observations."""
        quads = self.find_quads(subjects, in_named_graphs=in_named_graphs)
        return [str(quad.subject)[1:-1] for quad in quads if (quad.predicate, quad.object) == (_TYPE, _OBSERVATION)]

    def find_quads(self, subjects: Sequence[str], *, in_named_graphs: bool) -> list[Quad]:
        """Return the quads of `subjects`."""
        return [
            quad
            for subject in subjects
            for quad in self._store.quads_for_pattern(NamedNode(subject), None, None)
            if isinstance(quad.graph_name, DefaultGraph) != in_named_graphs
        ]


def has_observations(lines: Iterable[bytes]) -> bool:
    """Return whether lines or blocks of N-Quads have an observation."""
    return any(_OBSERVATION_MARK in line for line in lines)


def read_readings(quads: ImportedQuads) -> Iterator[list[bytes]]:
    """Yield the lines of each reading of an import, with the graph into which the import puts them."""
    return read_subjects(quads, _is_reading)


def _is_reading(lines: list[bytes]) -> bool:
    text = b"".join(lines)
    return _OBSERVATION_MARK in text or _RESULT_MARK in text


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
    """Yield the observations of an import that the dataset has too, perhaps with other quads, and their results."""
    if not has_observations(quads.read_blocks()) or lookup.is_empty():
        return
    subjects: set[bytes] = set()
    observations = _list_observations(quads)
    while batch := list(islice(observations, _SUBJECTS_PER_BATCH)):
        for in_named_graphs in {is_in_named_graph for _, is_in_named_graph in batch}:
            iris = lookup.find_observations([iri for iri, _ in batch], in_named_graphs=in_named_graphs)
            subjects.update(f"<{iri}>".encode() for iri in iris)
    if subjects:
        subjects |= {result for observation, result in read_result_links(quads) if observation in subjects}
        yield from read_subjects(quads, lambda lines: get_subject(lines) in subjects)


def _list_observations(quads: ImportedQuads) -> Iterator[tuple[str, bool]]:
    """Yield the IRI of each observation, and whether it goes into a named graph. Other lines are not looked at."""
    for block in quads.read_blocks():
        for before, after in pairwise(block.split(_OBSERVATION_MARK)):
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


def fetch_subjects(batch: Sequence[list[bytes]], lookup: QuadLookup) -> Store | None:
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
    store = Store()
    store.extend(quads)
    return store


def parse_lines(lines: Sequence[bytes]) -> dict[bytes, Quad]:
    """Return the quad of each line of N-Quads. Raises `SyntaxError`."""
    return dict(zip(lines, parse(b"".join(lines), RdfFormat.N_QUADS), strict=True))


def select_stored_lines(readings: Iterable[list[bytes]], lookup: QuadLookup) -> Iterator[bytes]:
    """Yield those lines of `readings` that are in the dataset."""
    for batch in batch_readings(readings):
        if (stored := fetch_subjects(batch, lookup)) is not None:
            quads = parse_lines([line for lines in batch for line in lines])
            yield from (line for line, quad in quads.items() if quad in stored)
