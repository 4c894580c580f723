"""A core with validation, and pySHACL to compare its reports with."""

from __future__ import annotations

from collections import Counter, defaultdict

from pyoxigraph import BlankNode, DefaultGraph, NamedNode, RdfFormat, parse, serialize

from triplewire.broker.model.derived_graphs import REPORT_GRAPH
from triplewire.broker.values.namespaces import OWL, SHACL

from . import automation
from .stores import EX

PREFIXES = {**automation.PREFIXES, "sh": SHACL}
PROLOGUE = "".join(f"PREFIX {name}: <{iri}>\n" for name, iri in PREFIXES.items())
SENSOR_SHAPE = ":Shape sh:targetClass :Sensor ; sh:property [ sh:path :in ; sh:class :Room ; sh:minCount 1 ] ."
_COMPARED_PROPERTIES = (
    "focusNode",
    "resultPath",
    "value",
    "sourceConstraintComponent",
    "resultSeverity",
    "sourceShape",
)


def write_shapes(directory, turtle):
    """Save shapes in Turtle, which may use the usual prefixes, and return the file's name."""
    path = directory / "shapes.ttl"
    path.write_text(PROLOGUE + turtle, encoding="utf-8")
    return str(path)


def write_core_shapes(directory, triples):
    """Save shapes without their imports, SPARQL constraints and SPARQL targets, and return the file's name."""
    left_out = {"http://www.w3.org/2002/07/owl#imports", f"{SHACL}sparql", f"{SHACL}target"}
    core = (triple for triple in triples if triple.predicate.value not in left_out)
    return write_shapes(directory, serialize(core, format=RdfFormat.N_TRIPLES).decode())


class ValidatingBroker(automation.AutomatedBroker):
    """The store and the core for some shapes in Turtle. `validation` has further settings of that section."""

    def __init__(self, directory, shapes, validation=None, **sections):
        settings = {"shapes": [write_shapes(directory, shapes)], **(validation or {})}
        sparql = {"prefixes": PREFIXES, **sections.pop("sparql", {})}
        super().__init__(validation=settings, sparql=sparql, **sections)

    def settle(self):
        """Do the work that is due, and finish the background evaluations."""
        self.advance()
        while self.tasks:
            self.finish_background_tasks()
            self.advance()

    def read_graph(self, graph=DefaultGraph()):  # noqa: B008 - immutable
        return [quad.triple for quad in self.store.dataset.store.quads_for_pattern(None, None, None, graph)]

    def select(self, query):
        return super().select(PROLOGUE + query)

    def list_results(self, report=REPORT_GRAPH):
        """Return the focus node, the component and the value of each result, as short sorted texts."""
        texts = (
            " ".join(filter(None, (focus, component.removesuffix("ConstraintComponent>"), value)))
            for focus, _, value, component, *_ in summarize_results(self.read_graph(report)).elements()
        )
        return sorted(text.replace(f"<{EX}", "").replace(f"<{SHACL}", "").replace(">", "") for text in texts)

    @property
    def health(self):
        return self.store.derivers.validator.health()


def summarize_results(triples):
    """Return the results of a report as a bag of tuples. Blank nodes lose their labels, and paths are spelled out."""
    nodes = defaultdict(dict)
    results = []
    for subject, predicate, object_ in triples:
        nodes[subject][predicate.value.removeprefix(SHACL)] = object_
        if predicate.value == f"{SHACL}result":
            results.append(object_)

    def describe(term, *, is_path):
        if not isinstance(term, BlankNode):
            return "" if term is None else str(term)
        return (
            str(sorted((name, describe(part, is_path=True)) for name, part in nodes[term].items())) if is_path else "_"
        )

    return Counter(
        tuple(describe(nodes[result].get(name), is_path=name == "resultPath") for name in _COMPARED_PROPERTIES)
        for result in results
    )


def to_rdflib(triples):
    """Return a graph for pySHACL, with the literals as they are, and without anything that it might download."""
    import rdflib

    graph = rdflib.Graph()
    text = serialize([t for t in triples if t.predicate != NamedNode(f"{OWL}imports")], format=RdfFormat.N_TRIPLES)
    rdflib.NORMALIZE_LITERALS = False
    try:
        return graph.parse(data=text, format="nt")
    finally:
        rdflib.NORMALIZE_LITERALS = True


def parse_turtle(text):
    return [quad.triple for quad in parse(PROLOGUE + text, RdfFormat.TURTLE)]


def validate_with_pyshacl(data, shapes):
    """Return `summarize_results` of pySHACL's report on some triples. `shapes` comes from `to_rdflib`."""
    import pyshacl

    _, report, _ = pyshacl.validate(to_rdflib(data), shacl_graph=shapes, inplace=True)
    assert not isinstance(report, Exception), report
    return summarize_results(quad.triple for quad in parse(report.serialize(format="nt"), RdfFormat.N_TRIPLES))
