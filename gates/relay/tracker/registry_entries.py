"""Parsing of the stream registry's RDF into one entry for each stream.

::

    @prefix tw: <urn:triplewire:> .
    @prefix dct: <http://purl.org/dc/terms/> .

    <http://example.org/streams/traffic> a tw:Stream ;
        dct:identifier "traffic" ;                         # the stream's name, as in its URLs
        dct:title "Traffic of the bridges" ;
        tw:mayPublish "bridge-north", "bridge-south" ;     # client IDs; "*" is any client with permission
        tw:tracker ( <http://one.example:8003> <http://two.example:8003> ) ;      # in order of preference
        tw:degree 4 .

Only listed clients may publish, so removing the last one closes the stream instead of opening it. An invalid value is
ignored and reported as a problem, and the rest of the stream's description still applies.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterable, Mapping
from dataclasses import dataclass
from typing import TypeAlias
from urllib.parse import urlsplit

from pyoxigraph import BlankNode, Literal, NamedNode

from triplewire.broker.model import Term
from triplewire.broker.values.namespaces import RDF

RegistryTriples: TypeAlias = list[tuple[NamedNode | BlankNode, NamedNode, Term]]

TRIPLEWIRE_NAMESPACE = "urn:triplewire:"
_DCT_NAMESPACE = "http://purl.org/dc/terms/"
DCT_IDENTIFIER = NamedNode(f"{_DCT_NAMESPACE}identifier")
DCT_TITLE = NamedNode(f"{_DCT_NAMESPACE}title")
TW_MAY_PUBLISH_PREDICATE, TW_TRACKER_PREDICATE, TW_DEGREE_PREDICATE = (
    NamedNode(f"{TRIPLEWIRE_NAMESPACE}{name}") for name in ("mayPublish", "tracker", "degree")
)
RDF_FIRST, RDF_REST, RDF_NIL = (NamedNode(f"{RDF}{name}") for name in ("first", "rest", "nil"))
REGISTRY_PREDICATES = (
    DCT_IDENTIFIER,
    DCT_TITLE,
    TW_MAY_PUBLISH_PREDICATE,
    TW_TRACKER_PREDICATE,
    TW_DEGREE_PREDICATE,
    RDF_FIRST,
    RDF_REST,
)
ANY_PUBLISHER = "*"

_MAX_TRACKERS_PER_STREAM = 16  # A node tries them one after the other.
_VALID_NEIGHBOR_COUNTS = range(2, 33)  # the same as for tracker.degree
_MAX_LITERAL_CHARS = 256
_MAX_REPORTED_PROBLEMS = 100


@dataclass(frozen=True, slots=True)
class RegisteredStream:
    """The registry's entry for one stream.

    Attributes:
        allowed_publisher_ids: IDs of the clients that may publish, or None for every client that the permissions allow.
        tracker_urls: Base URLs without a trailing slash, in order of preference; empty if the registry names none.
        neighbors_per_node: Number of neighbors per node; 0 if the registry does not specify it.
    """

    name: str
    title: str = ""
    allowed_publisher_ids: frozenset[str] | None = frozenset()
    tracker_urls: tuple[str, ...] = ()
    neighbors_per_node: int = 0


def parse_registry(triples: RegistryTriples) -> tuple[dict[str, RegisteredStream], list[str]]:
    """Return the registry's entries by stream name, and descriptions of the problems found in it."""
    descriptions: dict[Term, dict[NamedNode, list[Term]]] = defaultdict(lambda: defaultdict(list))
    for subject, predicate, object_ in triples:
        descriptions[subject][predicate].append(object_)
    parser = _RegistryParser(descriptions)
    entries: dict[str, RegisteredStream] = {}
    duplicate_names: set[str] = set()
    for resource in sorted(descriptions, key=str):
        for name in parser.read_stream_names(resource):
            duplicate_names |= {name} & entries.keys()
            entries[name] = parser.read_stream_entry(resource, name)
    for name in sorted(duplicate_names):
        # It is unknown which description is right, so neither lets any client publish.
        parser.report_problem(f"the stream {name!r} is described twice: no client may publish in it")
        entries[name] = RegisteredStream(name)
    return entries, parser.validation_problems


class _RegistryParser:
    """Reads stream entries from RDF descriptions, and collects the problems that it finds."""

    def __init__(self, properties_by_subject: Mapping[Term, Mapping[NamedNode, list[Term]]]) -> None:
        self._properties_by_subject = properties_by_subject
        self.validation_problems: list[str] = []

    def report_problem(self, text: str) -> None:
        if len(self.validation_problems) < _MAX_REPORTED_PROBLEMS:
            self.validation_problems.append(f"{text:.300}")

    def read_stream_names(self, subject: Term) -> list[str]:
        names = self._read_literals(subject, DCT_IDENTIFIER)
        if len(names) > 1:
            self.report_problem(f"{subject} has more than one dct:identifier: it is ignored")
            return []
        return names

    def read_stream_entry(self, subject: Term, name: str) -> RegisteredStream:
        publishers = frozenset(self._read_literals(subject, TW_MAY_PUBLISH_PREDICATE))
        titles = self._read_literals(subject, DCT_TITLE)
        return RegisteredStream(
            name,
            titles[0] if titles else "",
            None if ANY_PUBLISHER in publishers else publishers,
            self._read_tracker_urls(subject, name),
            self._read_neighbors_per_node(subject, name),
        )

    def _read_literals(self, subject: Term, predicate: NamedNode) -> list[str]:
        texts = set()
        for term in self._properties_by_subject[subject].get(predicate, ()):
            if isinstance(term, Literal) and 0 < len(term.value) <= _MAX_LITERAL_CHARS:
                texts.add(term.value)
            else:
                self.report_problem(
                    f"{subject} {predicate.value} must be a string of 1 to {_MAX_LITERAL_CHARS} characters, not {term}"
                )
        return sorted(texts)

    def _read_neighbors_per_node(self, subject: Term, name: str) -> int:
        degrees = self._properties_by_subject[subject].get(TW_DEGREE_PREDICATE, [])
        if not degrees:
            return 0
        text = degrees[0].value if len(degrees) == 1 and isinstance(degrees[0], Literal) else ""
        if text.isascii() and text.isdigit() and len(text) < 4 and int(text) in _VALID_NEIGHBOR_COUNTS:
            return int(text)
        self.report_problem(
            f"the stream {name!r}: tw:degree must be one number from {_VALID_NEIGHBOR_COUNTS[0]} "
            f"to {_VALID_NEIGHBOR_COUNTS[-1]}"
        )
        return 0

    def _read_tracker_urls(self, subject: Term, name: str) -> tuple[str, ...]:
        """Read the RDF list of a stream's trackers (RDF Schema 1.1, section 5.2).

        An invalid list is ignored entirely.
        """
        heads = self._properties_by_subject[subject].get(TW_TRACKER_PREDICATE, [])
        if not heads:
            return ()
        urls: list[str] = []
        node: Term = heads[0]
        seen: set[Term] = set()
        while node != RDF_NIL or len(heads) > 1:
            first, rest = ([*self._properties_by_subject.get(node, {}).get(part, ())] for part in (RDF_FIRST, RDF_REST))
            url = _parse_base_url(first[0]) if len(first) == 1 else None
            if len(heads) > 1 or url is None or len(rest) != 1 or node in seen or len(urls) == _MAX_TRACKERS_PER_STREAM:
                self.report_problem(
                    f"the stream {name!r}: tw:tracker must be one list of up to {_MAX_TRACKERS_PER_STREAM} "
                    "http(s) URLs, in order"
                )
                return ()
            seen.add(node)
            urls += [url] if url not in urls else []
            node = rest[0]
        return tuple(urls)


def _parse_base_url(term: Term) -> str | None:
    if not isinstance(term, NamedNode):
        return None
    try:
        parts = urlsplit(term.value)
        is_valid = parts.scheme in {"http", "https"} and bool(parts.hostname) and not (parts.query or parts.fragment)
    except ValueError:
        return None
    return term.value.rstrip("/") if is_valid else None


def rows_to_triples(rows: Iterable[Mapping[str, Term]]) -> RegistryTriples:
    """Convert query results with the variables `s`, `p` and `o` to triples."""
    return [
        (subject, predicate, row["o"])
        for row in rows
        if isinstance(predicate := row.get("p"), NamedNode)
        and isinstance(subject := row.get("s"), NamedNode | BlankNode)
        and "o" in row
    ]
