"""Naive validation: a function for each shape, which is applied to the whole graph after each change.

The broker names results and checks by digests, which `parse_term` turns into blank nodes.
"""

from __future__ import annotations

from http import HTTPStatus

from .naive import Feature, RefusedError
from .rdf import DEFAULT, PROLOGUE, TYPE, View, expand

REPORTS = {DEFAULT: "tw:report", ":m": f"tw:report:{expand(':m')}"}
# No trigger can add a violation, because the model does not know in which order refused runs are retried.
_SHAPES = """
:OneWhole sh:targetSubjectsOf :partOf ; sh:path :partOf ; sh:maxCount 1 ; sh:message "m" .
:Shown sh:targetObjectsOf :shows ; sh:class qudt:QuantityValue ; sh:message "m" .
:Placed sh:targetClass :Probe ; sh:path :in ; sh:in ( :kitchen :floor ) ; sh:message "m" .
:Heard sh:targetClass :Sensor ; sh:path [ sh:inversePath sosa:madeBySensor ] ; sh:minCount 1 ;
    sh:severity sh:Warning ; sh:message "m" .
:Housed sh:targetSubjectsOf :in ; sh:path :in ; sh:node [ sh:property [ sh:path :partOf ; sh:minCount 1 ] ] ;
    sh:severity sh:Warning ; sh:message "m" .
:Loud sh:targetNode :s1 ; sh:not [ sh:class :Silent ] ; sh:severity sh:Warning ; sh:message "m" .
:Valued sh:targetObjectsOf sosa:hasResult ; sh:path qudt:value ; sh:minCount 1 ;
    sh:severity sh:Warning ; sh:message "m" .
"""
_VIOLATED_SHAPES = (":OneWhole", ":Shown", ":Placed", ":Apart")
_SPARQL_SHAPES = f"""
: sh:declare [ sh:prefix "" ; sh:namespace "{expand(":")}" ] .
:Apart sh:targetClass :Sensor ; sh:path :in ; sh:sparql :Outside .
:Outside sh:prefixes : ; sh:message "m" ;
    sh:select "SELECT $this ?value {{ $this $PATH ?value FILTER NOT EXISTS {{ ?value :partOf+ :house }} }}" .
:Occupied sh:target [ sh:prefixes : ; sh:select "SELECT ?this {{ ?thing :in ?this }}" ] ;
    sh:path :partOf ; sh:minCount 1 ; sh:severity sh:Warning ; sh:message "m" .
"""
_SPARQL_SHAPE_NAMES = (":Apart", ":Occupied")  # `refuse` does not cover them
_OBJECT_TARGETS = {":Shown": ":shows", ":Valued": "sosa:hasResult"}


class Validation(Feature):
    """Shapes for the default graph and `:m`, on data that inference, triggers and retention change."""

    def __init__(self, rng):
        self.is_enabled = True  # this takes effect with a restart or a reload
        self.has_queries = rng.random() < 0.7  # likewise
        self._is_refusing = rng.random() < 0.25

    @property
    def refuses(self):
        return self.is_enabled and self._is_refusing

    def build_settings(self, directory):
        (directory / "shapes.ttl").write_text(PROLOGUE + _SHAPES + (_SPARQL_SHAPES if self.has_queries else ""))
        shapes = [str(directory / "shapes.ttl")] if self.is_enabled else []
        return {"validation": {"shapes": shapes, "graphs": ["default", expand(":m")], "refuse": self.refuses}}

    def draw_quads(self, rng, model):
        triple = rng.choice([(":s1", TYPE, ":Probe"), (":s1", ":in", ":house"), (":house", ":shows", ":result1")])
        return [(*triple, rng.choice(list(REPORTS)))]

    def derive(self, asserted):
        if not self.is_enabled:
            return ()
        view = View(asserted)
        quads = []
        for graph, report in REPORTS.items():
            results = _find_results(view, graph, has_queries=self.has_queries)
            triples = [triple for result in results for triple in _describe_result(report, *result)]
            if graph == DEFAULT:
                conforms = f'"{"false" if results else "true"}"^^xsd:boolean'
                triples += [(report, TYPE, "sh:ValidationReport"), (report, "sh:conforms", conforms)]
            quads += [(*triple, report) for triple in triples]
        return quads

    def check_write(self, model, client, view_after):
        if self.refuses and _find_violations(view_after) - _find_violations(model.view):
            raise RefusedError(HTTPStatus.UNPROCESSABLE_ENTITY)

    def check_health(self, model, report):
        if self.is_enabled:
            assert report["validation"]["violations"] == len(_find_violations(model.view, has_queries=self.has_queries))


def is_header_of_named_report(quad):
    """Return whether a quad depends on whether `:m` exists, which the model does not know of an empty graph."""
    return quad[0] == quad[3] == REPORTS[":m"] and quad[1] != "sh:result"


def _find_violations(view, *, has_queries=False):
    results = ((graph, result) for graph in REPORTS for result in _find_results(view, graph, has_queries=has_queries))
    return {(graph, result) for graph, result in results if result[0] in _VIOLATED_SHAPES}


def _find_results(view, graph, *, has_queries):
    """Return the shape, the component, the focus node, the path and the value of each result."""
    return [result for result in _find_all_results(view, graph) if has_queries or result[0] not in _SPARQL_SHAPE_NAMES]


def _find_all_results(view, graph):
    in_default = _validate_graph(view, DEFAULT)
    if graph == DEFAULT:
        return in_default
    named, default = ({quad[:3] for quad in view.quads if quad[3] == name} for name in (graph, DEFAULT))

    def is_own_target(shape, node):
        return any(s == node or (p, o) == (_OBJECT_TARGETS.get(shape), node) for s, p, o in named) or (
            shape == ":Loud" and all(s != node for s, _, _ in default)
        )

    in_union = _validate_graph(View((*triple, graph) for triple in named | default), graph)
    return [result for result in in_union if result not in in_default or is_own_target(result[0], result[2])]


def _validate_graph(view, graph):
    def find_instances(name):
        classes, edges = {name}, view.pairs("rdfs:subClassOf", graph)
        while new := {subclass for subclass, superclass in edges if superclass in classes} - classes:
            classes |= new
        return {node for node, type_ in view.pairs(TYPE, graph) if type_ in classes}

    def find_objects(predicate):
        return {object_ for _, object_ in view.pairs(predicate, graph)}

    parts = {part for part, _ in view.pairs(":partOf", graph) if len(view.objects(part, ":partOf", graph)) > 1}
    probes = find_instances(":Probe")
    misplaced = [
        (s, room) for s, room in view.pairs(":in", graph) if s in probes and room not in {":kitchen", ":floor"}
    ]
    unhoused = [(s, room) for s, room in view.pairs(":in", graph) if not view.objects(room, ":partOf", graph)]
    unheard = find_instances(":Sensor") - find_objects("sosa:madeBySensor")
    empty = [node for node in find_objects("sosa:hasResult") if not view.objects(node, "qudt:value", graph)]
    inside = set(view.subjects(":partOf", ":house", graph))
    while new_parts := {part for part, whole in view.pairs(":partOf", graph) if whole in inside} - inside:
        inside |= new_parts
    sensors = find_instances(":Sensor")
    outside = [(s, room) for s, room in view.pairs(":in", graph) if s in sensors and room not in inside]
    return [
        *((":Apart", "SPARQL", sensor, ":in", room) for sensor, room in outside),
        *((":Occupied", "MinCount", room, ":partOf", None) for room in {room for _, room in unhoused}),
        *((":OneWhole", "MaxCount", part, ":partOf", None) for part in parts),
        *(
            (":Shown", "Class", node, None, node)
            for node in find_objects(":shows") - find_instances("qudt:QuantityValue")
        ),
        *((":Placed", "In", probe, ":in", room) for probe, room in misplaced),
        *((":Heard", "MinCount", sensor, "^sosa:madeBySensor", None) for sensor in unheard),
        *((":Housed", "Node", thing, ":in", room) for thing, room in unhoused),
        *((":Loud", "Not", sensor, None, sensor) for sensor in find_instances(":Silent") & {":s1"}),
        *((":Valued", "MinCount", node, "qudt:value", None) for node in empty),
    ]


def _describe_result(report, shape, component, focus, path, value):  # noqa: PLR0917 - the parts of a result
    check = f"_:{report}{shape}{focus}"
    result = f"{check}/{value}"
    yield report, "sh:result", result
    yield result, TYPE, "sh:ValidationResult"
    yield result, "tw:check", check
    yield result, "sh:focusNode", focus
    yield result, "sh:sourceShape", shape
    yield result, "sh:sourceConstraintComponent", f"sh:{component}ConstraintComponent"
    yield result, "sh:resultSeverity", "sh:Violation" if shape in _VIOLATED_SHAPES else "sh:Warning"
    yield result, "sh:resultMessage", '"m"'
    if component == "SPARQL":
        yield result, "sh:sourceConstraint", ":Outside"
    if value is not None:
        yield result, "sh:value", value
    if path is not None and path.startswith("^"):
        yield result, "sh:resultPath", f"{result}/path"
        yield f"{result}/path", "sh:inversePath", path[1:]
        yield result, "tw:pathText", f'"{path}"'
    elif path is not None:
        yield result, "sh:resultPath", path
