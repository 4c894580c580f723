"""Naive retention: all times are read after each change, and one expired subject is deleted at a time."""

from __future__ import annotations

from .inference import ROOMS, SENSORS
from .naive import Change, Feature, require
from .rdf import DEFAULT, TYPE, format_integer, format_time, is_blank, parse_time

MAX_AGE_S = 30
PAUSE_AFTER_LOAD_S = 10
_TIME, _RESULT, _QUANTITY = "sosa:resultTime", "sosa:hasResult", "qudt:QuantityValue"
_GRAPHS = (DEFAULT, ":m")


class Retention(Feature):
    """One policy for observations in the default graph and in `:m`."""

    def __init__(self):
        self.is_enabled = True  # this takes effect with a restart or a reload
        self._paused_until_s = 0

    def build_settings(self, directory):
        policy = {"time_property": _TIME, "max_age": f"PT{MAX_AGE_S}S", "graphs": ["default", ":m"]}
        return {"retention": {"observations": policy} if self.is_enabled else {}}

    def draw_quads(self, rng, model):
        if rng.random() < 0.15:
            schema = [(":at", "rdfs:subPropertyOf", _TIME)] * 2 + [("sosa:madeBySensor", "rdfs:range", ":Sensor")]
            return [(*rng.choice([*schema, (_RESULT, "rdfs:range", ":Result")]), DEFAULT)]
        graph = rng.choice(_GRAPHS)
        observation = f":o{rng.randrange(3)}"
        # If both graphs shared a result, it would matter in which one it expires first.
        result = rng.choice(["_:result", f"{graph or ':'}result1", f"{graph or ':'}result2"])
        time = format_time(model.now_s - rng.choice([0, 0, 20, MAX_AGE_S, MAX_AGE_S + 1, 100]), rng)
        candidates = [
            (0.7, (observation, rng.choice([_TIME, _TIME, ":at"]), rng.choice([time] * 9 + ['"yesterday"']))),
            (0.7, (observation, "sosa:madeBySensor", rng.choice(SENSORS))),
            (0.7, (observation, _RESULT, result)),
            (0.7, (result, TYPE, _QUANTITY)),
            (0.7, (result, "qudt:value", format_integer(rng.randrange(3)))),
            (0.1, (result, ":uncertainty", "_:uncertainty")),
            (0.1, ("_:uncertainty", "qudt:value", format_integer(1))),
            (0.1, (rng.choice(ROOMS), ":shows", result)),
        ]
        return [(*triple, graph) for probability, triple in candidates if rng.random() < probability]

    def check_write(self, model, client, view_after):
        """Keep a client that may only append from making quads expire that were there before."""
        subjects = {(quad[0], quad[3]) for quad in model.asserted}
        for quad in view_after.quads - model.view.quads:
            subject, predicate, object_, graph = quad
            if not self.is_enabled or graph not in _GRAPHS or client.may_write(graph):
                continue
            if (subject, graph) in subjects:
                require((predicate, object_) != (TYPE, _QUANTITY))
                if predicate == _TIME and parse_time(object_) is not None:
                    require(_find_times(model, subject, graph))
            if (object_, graph) in subjects and _links_to_part(model, quad):
                require(any(link[2] == object_ != link[0] for link in model.asserted))

    def record_load(self, model):
        self._paused_until_s = model.now_s + PAUSE_AFTER_LOAD_S

    def react(self, model):
        now_s = model.now_s - model.clock_error_s
        if not self.is_enabled or now_s < self._paused_until_s:
            return None
        for graph in _GRAPHS:
            for subject, _ in sorted(model.view.pairs(_TIME, graph)):
                times = _find_times(model, subject, graph)
                if times and max(times) + MAX_AGE_S < now_s:
                    return Change(_collect_quads(model, subject, graph))
        return None

    def restart(self):
        self._paused_until_s = 0


def _find_times(model, subject, graph):
    return [time for time in map(parse_time, model.view.objects(subject, _TIME, graph)) if time is not None]


def _links_to_part(model, quad):
    _, predicate, node, graph = quad
    is_quantity = predicate == _RESULT and (node, TYPE, _QUANTITY, graph) in model.asserted
    return (is_blank(node) or is_quantity) and not model.view.objects(node, _TIME, graph)


def _collect_quads(model, subject, graph):
    """Return the quads of a subject, and those of its parts to which nothing else refers."""
    quads = set()
    nodes = {subject}
    while new := {quad for quad in model.asserted if quad[0] in nodes and quad[3] == graph} - quads:
        quads |= new
        referenced = {quad[2] for quad in model.asserted - quads}
        nodes |= {quad[2] for quad in quads if _links_to_part(model, quad)} - referenced
    return quads
