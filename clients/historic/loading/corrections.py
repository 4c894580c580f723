"""Finds the stored results that an import corrects, and replaces them.

An observation has one *result*: its `sosa:hasSimpleResult`, and its link to a quantity with that quantity's class,
number and unit. If an import contradicts any of these quads, or has no unit where the stored result has one, its
result replaces the whole stored one. An observation also has one `sosa:resultTime`. If it has another than the import
states, the old and the new result of its correction include the times. Otherwise the import only adds. All other quads
of the observation stay.

SSN allows several links to quantities, such as an x and a y, or the same value in another unit. So a link never
contradicts another, and the result includes only the observation's *own* quantity, which its IRI identifies, and those
to which the import itself links. But RML can name a quantity after its value. So an import also *supersedes* a quantity
that differs from a new one only in its value, also in its name, if the log says that the same mapping has linked it.

Corrections are sent before the parts. Each one deletes the old result and inserts the new one in the same update, so
an observation never has two results or none. They are computed from the dataset, so a resumed import finds those that
remain. The process that reads the web interface's file cannot query the broker, so `build_removal` applies the rule
within the update. A test compares the two.
"""

from __future__ import annotations

import re
import zlib
from collections import defaultdict
from collections.abc import Callable, Collection, Container, Iterable, Iterator, Sequence
from contextlib import suppress
from dataclasses import dataclass, field
from functools import partial
from io import BytesIO
from itertools import chain
from typing import Final, TypeAlias
from urllib.parse import unquote

from pyoxigraph import BlankNode, DefaultGraph, Literal, NamedNode, Quad, RdfFormat, Triple

from triplewire.broker.sparql.oxigraph.store import OxigraphStore
from triplewire.broker.values.namespaces import RDF
from triplewire.broker.values.units import QUDT
from triplewire.clients.historic.lexical import SOSA
from triplewire.clients.sparql import SparqlClient

from .insert_data import build_insert_updates
from .retries import send_with_retries
from .stored_readings import (
    ImportedQuads,
    QuadLookup,
    batch_readings,
    fetch_subjects,
    parse_lines,
    read_result_links,
    read_with_results,
    select_shared_readings,
)

HAS_RESULT: Final = NamedNode(f"{SOSA}hasResult")
SIMPLE_RESULT: Final = NamedNode(f"{SOSA}hasSimpleResult")
RESULT_TIME: Final = NamedNode(f"{SOSA}resultTime")
NUMERIC_VALUE: Final = NamedNode(f"{QUDT}numericValue")
UNIT: Final = NamedNode(f"{QUDT}unit")
_QUANTITY_CLASS: Final = (NamedNode(f"{RDF}type"), NamedNode(f"{QUDT}QuantityValue"))
_SINGLE_VALUED_PREDICATES: Final = (SIMPLE_RESULT, HAS_RESULT, NUMERIC_VALUE, UNIT)
_OWN_QUANTITY_RENAMING: Final = ("observation/", "result/")
_NUMBER_REGEX: Final = re.compile(r"[+-]?[0-9]+(?:\.[0-9]+)?(?:[eE][+-]?[0-9]+)?")
_OBSERVATIONS_PER_QUERY: Final = 1000
_CORRECTIONS_PER_UPDATE: Final = 50

Observation: TypeAlias = tuple[NamedNode | BlankNode | Triple, NamedNode | BlankNode | DefaultGraph]
"""The subject of an observation, and the graph that has it."""
Result: TypeAlias = frozenset[Quad]
"""The quads of an observation's result. Their literals have the form in which a store returns them."""


@dataclass(frozen=True, slots=True)
class Correction:
    """The replacement of an observation's result."""

    observation: Observation
    old: Result
    new: Result

    @property
    def added_quads(self) -> Result:
        """The quads to insert."""
        return self.new - self.old

    @property
    def removed_quads(self) -> Result:
        """The quads to delete. An unlinked quantity can belong to others too, unless its IRI says whose it is."""
        subject = self.observation[0]
        kept_subjects = {subject, *(quad.subject for quad in self.new)}
        own_quantity = _name_as_result(subject)
        return frozenset(
            quad
            for quad in self.old - self.new
            if quad.subject in kept_subjects or _name_as_result(quad.subject) == own_quantity
        )


def _name_as_result(subject: object) -> str:
    """Return a text that is equal for an observation of a short mapping and for its quantity."""
    return str(subject).replace(*_OWN_QUANTITY_RENAMING)


@dataclass(slots=True)
class Overlap:
    """The lines of an import that the dataset has already, and the results that the import corrects.

    `undecided_links` lead to stored quantities that stay beside a new one, although that may be meant to correct them.
    """

    corrections: list[Correction] = field(default_factory=list)
    undecided_links: list[Quad] = field(default_factory=list)
    present_line_count: int = 0
    _compressed_blocks: list[bytes] = field(default_factory=list)

    def add_present_lines(self, lines: Sequence[bytes]) -> None:
        """Remember lines that the dataset has."""
        self._compressed_blocks.append(zlib.compress(b"".join(lines), level=1))
        self.present_line_count += len(lines)

    def read_present_lines(self) -> Iterator[bytes]:
        """Yield the lines that the dataset has."""
        for block in self._compressed_blocks:
            yield from BytesIO(zlib.decompress(block))


def compare_with_dataset(quads: ImportedQuads, lookup: QuadLookup, earlier: Iterable[ImportedQuads] = ()) -> Overlap:
    """Find out what the dataset has of an import's readings. `earlier` are its imports with the same mapping.

    Raises:
        ClientError: The broker did not answer a query.
        SyntaxError: A line of the import is invalid.
    """
    overlap = Overlap()
    other_quads = _compare_lines(quads, lookup, overlap)
    if not other_quads:
        return overlap
    subjects = {*other_quads, *(subject for subject, result in read_result_links(quads) if result in other_quads)}
    new_results = read_results(quads, subjects)
    old_results = dict(fetch_results(new_results, lookup))
    linking = {str(key[0]).encode() for key, old in old_results.items() if _select_links(old - new_results[key])}
    retimed = {subject for subject, stored_quads in other_quads.items() if select_times(stored_quads)}
    new_times = read_times(quads, retimed)
    old_times = fetch_times(new_times, lookup)
    linked: set[Quad] = set()
    for other in earlier if linking else ():
        linked.update(*map(_select_links, read_results(other, linking).values()))
    for observation, new in new_results.items():
        # An observation that was deleted can have left its own quantity behind.
        own_quantity = other_quads.get(_name_as_result(observation[0]).encode(), ())
        stated = {(quad.subject, quad.graph_name) for quad in new if quad.subject != observation[0]}
        old = old_results.get(observation, frozenset())
        old |= {quad for quad in own_quantity if (quad.subject, quad.graph_name) in stated and _can_be_deleted(quad)}
        replaced = select_replaced(old, new, linked)
        if observation in new_times and old_times[observation] - new_times[observation]:
            replaced = (replaced or old & new) | old_times[observation]
            overlap.corrections.append(Correction(observation, replaced, new | new_times[observation]))
        elif replaced:
            overlap.corrections.append(Correction(observation, replaced, new))
        if _select_links(new - old):
            links = _select_links(old - new - replaced)
            overlap.undecided_links += (link for link in links if link in linked or _has_same_unit(link, old, new))
    return overlap


def _compare_lines(quads: ImportedQuads, lookup: QuadLookup, overlap: Overlap) -> dict[bytes, list[Quad]]:
    """Add the stored lines to `overlap`. Return by subject the stored times and parts of results that differ."""
    other_quads: defaultdict[bytes, list[Quad]] = defaultdict(list)
    for batch in batch_readings(select_shared_readings(quads, lookup)):
        if (stored := fetch_subjects(batch, lookup)) is not None:
            quad_by_line = parse_lines(batch)
            overlap.add_present_lines([line for line, quad in quad_by_line.items() if quad in stored])
            for quad in quad_by_line.values():
                stored.remove(quad)
            for quad in filter(lambda quad: quad.predicate in (*_SINGLE_VALUED_PREDICATES, RESULT_TIME), stored):
                other_quads[str(quad.subject).encode()].append(quad)
    return other_quads


def _select_links(quads: Result) -> list[Quad]:
    return [quad for quad in quads if quad.predicate == HAS_RESULT]


def select_times(quads: Iterable[Quad]) -> Result:
    """Return the quads that state the time of an observation."""
    return frozenset(quad for quad in quads if quad.predicate == RESULT_TIME and _can_be_deleted(quad))


def _has_same_unit(link: Quad, old: Result, new: Result) -> bool:
    """Return whether the quantity at the end of a link in `old` has the unit of a quantity in `new`, or both none."""

    def find_units(link: Quad, result: Result) -> set[object]:
        return {quad.object for quad in result if (quad.subject, quad.predicate) == (link.object, UNIT)}

    return any(find_units(other, new) == find_units(link, old) for other in _select_links(new))


def _list_names_without_value(link: Quad, result: Result) -> set[str]:
    """Return the IRI of the quantity at the end of a link without its value, for each place where it has that value."""
    values = set()
    for quad in result:
        if (quad.subject, quad.predicate) == (link.object, NUMERIC_VALUE) and isinstance(quad.object, Literal):
            with suppress(ValueError):
                values.add(abs(float(quad.object.value)))  # A minus sign in an IRI can be a separator.
    name = unquote(str(link.object))
    matches = (match for match in _NUMBER_REGEX.finditer(name) if abs(float(match[0])) in values)
    return {f"{name[: match.start()]} {name[match.end() :]}" for match in matches}


def select_replaced(old: Result, new: Result, linked: Container[Quad]) -> Result:
    """Return the quads of `old` that `new` replaces. `linked` has the links that the same mapping has made earlier."""
    new_names = set[str]().union(*(_list_names_without_value(link, new) for link in _select_links(new - old)))
    superseded = {
        link.object
        for link in _select_links(old - new)
        if link in linked and _has_same_unit(link, old, new) and new_names & _list_names_without_value(link, old)
    }
    stated = {(quad.subject, quad.predicate) for quad in new if quad.predicate != HAS_RESULT}
    if (
        not superseded
        and not _removes_unit(old, new)
        and not any((quad.subject, quad.predicate) in stated for quad in old - new)
    ):
        return frozenset()
    return omit_other_quantities(old, new | {quad for quad in old if quad.subject in superseded})


def _removes_unit(old: Result, new: Result) -> bool:
    """Return whether `new` is only a simple result, and the observation's own quantity in `old` has a unit."""
    if {quad.predicate for quad in new} != {SIMPLE_RESULT}:
        return False
    own = {link.object for link in _select_links(old) if _name_as_result(link.object) == _name_as_result(link.subject)}
    return any(quad.predicate == UNIT and quad.subject in own for quad in old)


def omit_other_quantities(stored: Result, known: Result) -> Result:
    """Return `stored` without the quantities, and their links, that are neither its own nor described in `known`."""
    known_subjects = {quad.subject for quad in known}
    others = {
        link.object
        for link in stored
        if link.predicate == HAS_RESULT
        and link.object not in known_subjects
        and _name_as_result(link.object) != _name_as_result(link.subject)
    }
    return frozenset(quad for quad in stored if quad.subject not in others and quad.object not in others)


def build_removal(triples: Sequence[tuple[str, ...]]) -> str:
    """Return the operation that deletes the stored results and times which a short mapping's `triples` replace.

    A result with a quantity is always deleted, because the update then inserts all its parts again.
    """
    link, simple_result = str(HAS_RESULT), str(SIMPLE_RESULT)
    subjects_with_quantities = {subject for subject, predicate, _ in triples if predicate == link}
    rows = " ".join(
        f"({subject} {'UNDEF' if subject in subjects_with_quantities else value})"
        for subject, predicate, value in triples
        if predicate == simple_result
    )
    times = " ".join(f"({subject} {value})" for subject, predicate, value in triples if predicate == str(RESULT_TIME))
    quantity = f"?o {link} ?r . ?r a {_QUANTITY_CLASS[1]} ; {NUMERIC_VALUE} ?number ; {UNIT} ?unit"
    is_own = 'REPLACE(STR(?o), "{0}", "{1}") = REPLACE(STR(?r), "{0}", "{1}")'.format(*_OWN_QUANTITY_RENAMING)
    return (
        f"DELETE {{ ?o {simple_result} ?old . {quantity} }} WHERE {{ VALUES (?o ?new) {{ {rows} }} "
        f"?o {simple_result} ?old OPTIONAL {{ {quantity} FILTER ({is_own}) }} "
        "FILTER (!BOUND(?new) || !sameTerm(?old, ?new) || BOUND(?r)) } ;\n"
        f"DELETE {{ ?o {RESULT_TIME} ?old }} WHERE {{ VALUES (?o ?new) {{ {times} }} "
        f"?o {RESULT_TIME} ?old FILTER (!sameTerm(?old, ?new)) }}"
    )


def read_results(quads: ImportedQuads, subjects: Collection[bytes]) -> dict[Observation, Result]:
    """Return the results that an import gives to the observations `subjects`, which are in angle brackets."""
    return _extract_results(_load_lines(quads, subjects, (*_SINGLE_VALUED_PREDICATES, _QUANTITY_CLASS[1])))


def read_times(quads: ImportedQuads, subjects: Collection[bytes]) -> dict[Observation, Result]:
    """Return the times that an import gives to the observations `subjects`, which are in angle brackets."""
    return dict(_group_times(_load_lines(quads, subjects, [RESULT_TIME]))) if subjects else {}


def fetch_times(observations: Collection[Observation], lookup: QuadLookup) -> defaultdict[Observation, Result]:
    """Return the stored times of `observations`. Raises `ClientError`."""
    store = OxigraphStore()
    for subjects, in_named_graphs in _batch_observations(observations):
        store.extend(select_times(lookup.find_quads(subjects, in_named_graphs=in_named_graphs)))
    return _group_times(store)


def _group_times(store: OxigraphStore) -> defaultdict[Observation, Result]:
    times: defaultdict[Observation, Result] = defaultdict(frozenset)
    for quad in select_times(store):
        times[quad.subject, quad.graph_name] |= {quad}
    return times


def _load_lines(quads: ImportedQuads, subjects: Collection[bytes], terms: Sequence[NamedNode]) -> OxigraphStore:
    """Return a store with those lines of some subjects and their results that have one of `terms`."""
    marks = [f" {term} ".encode() for term in terms]
    store = OxigraphStore()
    for batch in batch_readings(read_with_results(quads, subjects)):
        lines = [line for line in chain.from_iterable(batch) if any(mark in line for mark in marks)]
        store.load(b"".join(lines), RdfFormat.N_QUADS)
    return store


def fetch_results(observations: Iterable[Observation], lookup: QuadLookup) -> Iterator[tuple[Observation, Result]]:
    """Yield the stored result of each of `observations` that has one. Raises `ClientError`."""
    wanted = dict.fromkeys(observations)
    for subjects, in_named_graphs in _batch_observations(wanted):
        store = OxigraphStore()
        store.extend(lookup.find_quads(subjects, in_named_graphs=in_named_graphs))
        if quantities := _list_iris(link.object for link in store.quads_for_pattern(None, HAS_RESULT, None)):
            store.extend(lookup.find_quads(quantities, in_named_graphs=in_named_graphs))
        yield from (item for item in _extract_results(store).items() if item[0] in wanted)


def _batch_observations(observations: Collection[Observation]) -> Iterator[tuple[list[str], bool]]:
    """Yield the IRIs for each query, and whether those observations are in named graphs."""
    for in_named_graphs in (False, True):
        subjects = _list_iris(
            subject for subject, graph in observations if isinstance(graph, DefaultGraph) != in_named_graphs
        )
        for start in range(0, len(subjects), _OBSERVATIONS_PER_QUERY):
            yield subjects[start : start + _OBSERVATIONS_PER_QUERY], in_named_graphs


def _list_iris(terms: Iterable[object]) -> list[str]:
    return sorted({term.value for term in terms if isinstance(term, NamedNode)})


def _extract_results(store: OxigraphStore) -> dict[Observation, Result]:
    """Group the quads of results by observation. Blank nodes are left out, because DELETE DATA cannot name them."""
    quads_by_observation: defaultdict[Observation, list[Quad]] = defaultdict(list)
    for quad in filter(_can_be_deleted, store.quads_for_pattern(None, SIMPLE_RESULT, None)):
        quads_by_observation[quad.subject, quad.graph_name].append(quad)
    for link in store.quads_for_pattern(None, HAS_RESULT, None):
        if not isinstance(link.object, NamedNode):
            continue
        quantity = list(filter(_describes_quantity, store.quads_for_pattern(link.object, None, None, link.graph_name)))
        if any(quad.predicate == NUMERIC_VALUE for quad in quantity):
            quads_by_observation[link.subject, link.graph_name] += [link, *quantity]
    return {observation: frozenset(quads) for observation, quads in quads_by_observation.items()}


def _can_be_deleted(quad: Quad) -> bool:
    return isinstance(quad.object, NamedNode | Literal)


def _describes_quantity(quad: Quad) -> bool:
    if quad.predicate in (NUMERIC_VALUE, UNIT):
        return _can_be_deleted(quad)
    return (quad.predicate, quad.object) == _QUANTITY_CLASS


def send_corrections(
    corrections: Sequence[Correction],
    client: SparqlClient,
    retry_timeout_s: float,
    on_write: Callable[[], None] = lambda: None,
) -> None:
    """Replace results in a running broker. Sending a correction again changes nothing. Raises `ClientError`."""
    for start in range(0, len(corrections), _CORRECTIONS_PER_UPDATE):
        batch = corrections[start : start + _CORRECTIONS_PER_UPDATE]
        removed_lines = format_lines(quad for correction in batch for quad in correction.removed_quads)
        added_lines = format_lines(quad for correction in batch for quad in correction.added_quads)
        operations = build_insert_updates(removed_lines, operation=b"DELETE") + build_insert_updates(added_lines)
        if operations:
            send_update(b" ;\n".join(operations), client, retry_timeout_s)
            on_write()


def send_update(update: bytes, client: SparqlClient, retry_timeout_s: float) -> None:
    """Send an update that is safe to repeat. Raises `ClientError`."""
    send_with_retries(partial(client.update, update.decode()), retry_timeout_s, lambda: "run the same command again")


def format_lines(quads: Iterable[Quad]) -> list[bytes]:
    """Return quads as lines of N-Quads."""
    return [f"{quad} .\n".encode() for quad in quads]
