"""Naive inference: all rules are applied to all triples until nothing new follows."""

from __future__ import annotations

from functools import lru_cache

from .naive import Feature
from .rdf import DEFAULT, HANDLED, PROLOGUE, TYPE, View, expand, is_blank, is_literal

INFERRED = "tw:inferred"
SENSORS = (":s1", ":s2", ":s3")
ROOMS = (":kitchen", ":floor", ":house")
GRAPH_LISTS = ((":m", ":mCopy", ":loaded"), (":m", ":defaultCopy"), ())
_SUBCLASS, _SUBPROPERTY = "rdfs:subClassOf", "rdfs:subPropertyOf"
_OWN_RULE = "CONSTRUCT { ?thing :in ?whole } WHERE { ?thing :in ?part . ?part :partOf ?whole }"
_COPYING_RULE = "CONSTRUCT { ?thing %s ?value } WHERE { ?thing :temperature ?value }"


class Inference(Feature):
    """The rule set `rdfs-plus`, and two rules from a file, for the default graph and usually for some named graphs."""

    def __init__(self):
        self.is_enabled = True  # this takes effect with a restart or a reload
        self.graphs = GRAPH_LISTS[0]  # likewise
        self.copy_property = ":copy"  # likewise

    def build_settings(self, directory):
        (directory / "site.rq").write_text(f"{PROLOGUE}{_OWN_RULE}\n{_COPYING_RULE % self.copy_property}")
        rules = ["rdfs-plus", str(directory / "site.rq")] if self.is_enabled else []
        graphs = list(map(expand, self.graphs))
        return {"inference": {"rules": rules, "graphs": graphs}}

    def restrict_view(self, view):
        """Return the quads that a query sees which names no internal graph."""
        return View(quad for quad in view.quads if not quad[3].startswith((INFERRED, HANDLED)))

    def draw_quads(self, rng, model):
        c, d = rng.sample([":Thermometer", ":Probe", ":Sensor"], 2)
        p, q = rng.sample([":in", ":partOf", ":hasPart"], 2)
        sensor, (room, other) = rng.choice(SENSORS), rng.sample(ROOMS, 2)
        triples = rng.choice(
            [
                *[[(sensor, TYPE, c)], [(c, _SUBCLASS, d)], [(rng.choice([sensor, other]), p, room)]] * 3,
                [(c, "owl:equivalentClass", d)],
                [(p, rng.choice([_SUBPROPERTY, "owl:equivalentProperty", "owl:inverseOf"]), q)],
                [(p, TYPE, rng.choice(["owl:TransitiveProperty", "owl:SymmetricProperty"]))],
                [(p, _SUBPROPERTY, "_:inverse"), ("_:inverse", "owl:inverseOf", q)],
                [(rng.choice([p, ":temperature"]), rng.choice(["rdfs:domain", "rdfs:range"]), c)],
            ]
        )
        graph = rng.choice([DEFAULT, DEFAULT, DEFAULT, ":m"])
        return [(*triple, graph) for triple in triples]

    def derive(self, asserted):
        if not self.is_enabled:
            return ()
        default = _select_triples(asserted, DEFAULT)
        known = _infer(default, self.copy_property)
        quads = {(*triple, name) for triple in known - default for name in (DEFAULT, INFERRED)}
        for graph in self.graphs:
            own = _select_triples(asserted, graph)
            marker_graph = f"{INFERRED}:{expand(graph)}"
            inferred = _infer(default | own, self.copy_property) - known - own
            quads |= {(*triple, name) for triple in inferred for name in (graph, marker_graph)}
        return quads

    def check_health(self, model, report):
        if self.is_enabled:
            assert report["inference"]["triples"] == sum(quad[3].startswith(INFERRED) for quad in model.view.quads)


def _select_triples(quads, graph):
    return frozenset(quad[:3] for quad in quads if quad[3] == graph)


@lru_cache(maxsize=64)
def _infer(triples, copy_property):
    """Return some triples together with their consequences."""
    quads = {(*triple, DEFAULT) for triple in triples}
    while (
        new := {(*triple, DEFAULT) for triple in _apply_rules(View(quads), copy_property) if not is_literal(triple[0])}
        - quads
    ):
        quads |= new
    return {(s, p, o) for s, p, o, _ in quads if not is_blank(p)}


def _apply_rules(view, copy_property):
    pairs = view.pairs

    def join(first, second):
        return [(x, z) for x, y in pairs(first) for z in view.objects(y, second)]

    yield from ((x, TYPE, d) for x, d in join(TYPE, _SUBCLASS))
    yield from ((x, q, y) for p, q in pairs(_SUBPROPERTY) for x, y in pairs(p))
    for equivalent, narrower in (("owl:equivalentClass", _SUBCLASS), ("owl:equivalentProperty", _SUBPROPERTY)):
        yield from (triple for x, y in pairs(equivalent) for triple in ((x, narrower, y), (y, narrower, x)))
    for p, q in pairs("owl:inverseOf"):
        yield from ((y, q, x) for x, y in pairs(p))
        yield from ((y, p, x) for x, y in pairs(q))
    yield from ((y, p, x) for p in view.subjects(TYPE, "owl:SymmetricProperty") for x, y in pairs(p))
    for p in (_SUBCLASS, _SUBPROPERTY, *view.subjects(TYPE, "owl:TransitiveProperty")):
        yield from ((x, p, z) for x, z in join(p, p))
    yield from ((x, TYPE, c) for p, c in pairs("rdfs:domain") for x, _ in pairs(p))
    yield from ((y, TYPE, c) for p, c in pairs("rdfs:range") for _, y in pairs(p))
    yield from ((x, ":in", z) for x, z in join(":in", ":partOf"))
    yield from ((x, copy_property, value) for x, value in pairs(":temperature"))
