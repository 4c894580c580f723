"""RDF for the model. A term is its Turtle text with a prefix, and a quad is a tuple of four terms."""

from __future__ import annotations

from collections import Counter, defaultdict
from datetime import UTC, datetime
from functools import cache
from itertools import count, filterfalse

PREFIXES = {
    "": "http://example.org/",
    "rdf": "http://www.w3.org/1999/02/22-rdf-syntax-ns#",
    "rdfs": "http://www.w3.org/2000/01/rdf-schema#",
    "owl": "http://www.w3.org/2002/07/owl#",
    "xsd": "http://www.w3.org/2001/XMLSchema#",
    "sosa": "http://www.w3.org/ns/sosa/",
    "qudt": "http://qudt.org/schema/qudt/",
    "sh": "http://www.w3.org/ns/shacl#",
    "tw": "urn:triplewire:",
}
PROLOGUE = "".join(f"PREFIX {prefix}: <{iri}>\n" for prefix, iri in PREFIXES.items())
DEFAULT = ""
TYPE = "rdf:type"
HANDLED = "tw:handled"  # the graph in which triggers mark the solutions that outlast their run

_blank_node_numbers = count()


class View:
    """An unchanging set of quads, with an index by predicate and graph."""

    def __init__(self, quads):
        self.quads = frozenset(quads)
        self._pairs = defaultdict(list)
        for subject, predicate, object_, graph in self.quads:
            self._pairs[predicate, graph].append((subject, object_))

    def pairs(self, predicate, graph=DEFAULT):
        """Return the subjects and objects of a predicate."""
        return self._pairs.get((predicate, graph), ())

    def objects(self, subject, predicate, graph=DEFAULT):
        return [object_ for other, object_ in self.pairs(predicate, graph) if other == subject]

    def subjects(self, predicate, object_, graph=DEFAULT):
        return [subject for subject, other in self.pairs(predicate, graph) if other == object_]


def is_blank(term):
    return term.startswith("_:")


def is_literal(term):
    return term.startswith('"') or term.isdigit()


def is_ground(quad):
    return " _:" not in " " + " ".join(quad)


def rename_blank_nodes(quads):
    """Return quads with new blank nodes, as each request or file gets them."""
    suffix = f"n{next(_blank_node_numbers)}"
    return {tuple(term + suffix if is_blank(term) else term for term in quad) for quad in quads}


def format_integer(number):
    """Return an integer in one of several datatypes. Equal numbers are one term, because their order would be open."""
    datatype = (None, "int", "unsignedByte")[number % 3]
    return f'"{number}"^^xsd:{datatype}' if datatype else str(number)


def parse_integer(term):
    return int(term.partition("^^")[0].strip('"'))


def format_time(seconds, rng=None):
    """Return a time as NOW() has it, or with `rng` in a random datatype."""
    datatype = "dateTime" if rng is None else rng.choice(["dateTime", "dateTimeStamp"])
    return f'"{datetime.fromtimestamp(seconds, UTC):%Y-%m-%dT%H:%M:%S}Z"^^xsd:{datatype}'


@cache
def parse_time(term):
    """Return the seconds since 1970, or None if a term is no time."""
    return datetime.fromisoformat(term.split('"')[1]).timestamp() if "^^xsd:dateTime" in term else None


def expand(name):
    """Return the IRI of a prefixed name."""
    prefix, _, local_name = name.partition(":")
    return PREFIXES[prefix] + local_name


def format_quads(quads):
    """Return quads as the content of INSERT DATA or of a TriG file."""
    return " ".join(f"GRAPH <{expand(g)}> {{ {s} {p} {o} }}" if g else f"{s} {p} {o} ." for s, p, o, g in quads)


@cache
def parse_term(text):
    """Convert a term of N-Quads."""
    if text.startswith(("<urn:triplewire:result:", "<urn:triplewire:check:")):
        return f"_:{text[1:-1]}"
    if text.startswith("<"):
        return next(f"{name}:{text[len(iri) + 1 : -1]}" for name, iri in PREFIXES.items() if text[1:].startswith(iri))
    value, _, datatype = text.partition("^^")
    if not datatype:
        return text
    return value.strip('"') if parse_term(datatype) == "xsd:integer" else f"{value}^^{parse_term(datatype)}"


def parse_json_term(term):
    """Convert a term of SPARQL's JSON results."""
    if term["type"] == "literal":
        return parse_term(f'"{term["value"]}"' + (f"^^<{term['datatype']}>" if "datatype" in term else ""))
    return f"_:{term['value']}" if term["type"] == "bnode" else parse_term(f"<{term['value']}>")


def parse_nquads(text):
    """Convert N-Quads whose literals have no spaces."""
    return [(*map(parse_term, line.split()[:-1]), DEFAULT)[:4] for line in text.splitlines()]


def describe_blank_nodes(rows):
    """Return a bag of quads or rows in which each blank node is replaced by a digest of its surroundings.

    Two results are equal if the inputs differ only in the labels of their blank nodes.
    """
    blank_rows = list(filterfalse(is_ground, rows))
    names = {term: "_:" for row in blank_rows for term in row if is_blank(term)}
    for _ in range(2):
        surroundings = defaultdict(list)
        for row in blank_rows:
            for node in filter(is_blank, row):
                surroundings[node].append(tuple("*" if term == node else names.get(term, term) for term in row))
        names = {node: f"_:{hash(tuple(sorted(around))):x}" for node, around in surroundings.items()}
    return Counter([*filter(is_ground, rows), *(tuple(names.get(term, term) for term in row) for row in blank_rows)])
