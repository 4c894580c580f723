"""Random documents with blank nodes, and writes of whole graphs whose results rdflib can check."""

from __future__ import annotations

import pyoxigraph
import rdflib
from pyoxigraph import BlankNode, DefaultGraph, Literal, NamedNode, RdfFormat, Triple
from rdflib.compare import isomorphic

from triplewire.broker.journal import line_sets
from triplewire.broker.update import graph_lines, staged

EX = "http://example.org/"
XSD = "http://www.w3.org/2001/XMLSchema#"
RDF = "http://www.w3.org/1999/02/22-rdf-syntax-ns#"
# Spellings that the store changes, and texts that look like the syntax around them.
VALUES = [
    *(Literal(text, datatype=NamedNode(f"{XSD}{name}")) for text, name in [("1", "integer"), ("01", "long")]),
    Literal("1.50", datatype=NamedNode(f"{XSD}decimal")),
    Literal("2026-01-01T00:00:00+00:00", datatype=NamedNode(f"{XSD}dateTime")),
    *map(Literal, ["", "_:b0", 'a" <urn:g> .\n', "<b> .", "x )>>", "\\", "é\u2028"]),
    Literal("_:b1 .", language="en"),
    NamedNode(f"{EX}_:b0"),
]


def use_lines_for_few_quads(monkeypatch):
    """Let writes of a few quads take the paths of large ones."""
    for module, name, value in [
        (staged, "_MAX_GRAPH_SIZE_READ_AS_QUADS", 2),
        (staged, "_MAX_QUADS_IN_BUILTIN_SET", 4),
        (line_sets, "_MAX_QUADS_PARSED_AT_ONCE", 1),
        (line_sets, "_MAX_BYTES_PARSED_AT_ONCE", 100),
        (line_sets, "_MAX_CACHED_QUADS", 12),
        (line_sets, "LINES_PER_BATCH", 3),
        (graph_lines, "BYTES_PER_BLOCK", 100),
    ]:
        monkeypatch.setattr(module, name, value)


def make_tree(rng, subject, depth=3):
    """Return triples about a subject with nested blank nodes and lists, of which many are equal."""
    predicate = NamedNode(EX + rng.choice("pq"))
    kind = rng.choice(["value", "node", "node", "list"]) if depth else "value"
    if kind == "value":
        return [Triple(subject, predicate, rng.choice(VALUES[: rng.choice([2, len(VALUES)])]))]
    if kind == "node":
        node = BlankNode()
        parts = [triple for _ in range(rng.randint(0, 3)) for triple in make_tree(rng, node, depth - 1)]
        return [Triple(subject, predicate, node), *parts]
    triples = []
    for _ in range(rng.randint(0, 4)):
        cell = BlankNode()
        triples += [Triple(subject, predicate, cell), Triple(cell, NamedNode(f"{RDF}first"), rng.choice(VALUES[:3]))]
        subject, predicate = cell, NamedNode(f"{RDF}rest")
    return [*triples, Triple(subject, predicate, NamedNode(f"{RDF}nil"))]


def make_forest(rng, size):
    """Return the triples of `size` trees, such as Turtle's brackets describe."""
    subjects = [NamedNode(f"{EX}s{number}") for number in range(1 + size // 4)]
    return [triple for _ in range(size) for triple in make_tree(rng, rng.choice([*subjects, BlankNode()]))]


def make_tangle(rng, size):
    """Return triples among a few blank nodes, with shared nodes, cycles and triple terms."""
    nodes = [*(BlankNode() for _ in range(rng.randint(1, size))), NamedNode(f"{EX}s0")]

    def make_triple():
        return Triple(rng.choice(nodes), NamedNode(EX + rng.choice("pq")), rng.choice([*nodes, *nodes, *VALUES[:3]]))

    triples = [make_triple() for _ in range(size)]
    annotated = rng.sample(triples, rng.choice([0, 0, 1]))
    return triples + [Triple(rng.choice(nodes), NamedNode(f"{RDF}reifies"), triple) for triple in annotated]


def shuffle(rng, statements):
    """Return the same triples or quads in another order."""
    return rng.sample(list(statements), len(statements))


def to_ntriples(triples):
    return pyoxigraph.serialize(triples, format=RdfFormat.N_TRIPLES).decode()


def are_isomorphic(first, second):
    """Compare two sets of quads with rdflib. A blank node that two graphs share must be shared in both sets."""
    return isomorphic(_flatten(first), _flatten(second))


def _flatten(quads):
    """Return quads as one graph of rdflib, with the graph's name in the predicate, and a node for each triple term."""
    graph = rdflib.Graph()

    def convert(term):
        if isinstance(term, BlankNode):
            return rdflib.BNode(term.value)
        if not isinstance(term, Triple):
            return rdflib.URIRef(f"urn:term:{str(term).encode().hex()}")
        node = rdflib.BNode()
        for position, part in enumerate(term):
            graph.add((node, rdflib.URIRef(f"urn:position:{position}"), convert(part)))
        return node

    for quad in quads:
        name = "" if isinstance(quad.graph_name, DefaultGraph) else quad.graph_name.value
        graph.add((convert(quad.subject), convert(Literal(f"{quad.predicate} {name}")), convert(quad.object)))
    return graph
