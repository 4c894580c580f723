"""Random writes of clients. Each is an HTTP request, together with its meaning for the model."""

from __future__ import annotations

from collections.abc import Callable
from typing import NamedTuple

from .inference import INFERRED, SENSORS
from .naive import Change, require
from .rdf import DEFAULT, HANDLED, PROLOGUE, TYPE, expand, format_quads, is_ground, rename_blank_nodes

GRAPH_STORE = "/rdf-graph-store"
_COPIES = {DEFAULT: ":defaultCopy", ":m": ":mCopy"}


class HttpWrite(NamedTuple):
    method: str
    path: str
    content_type: str
    body: str


class Write(NamedTuple):
    """A request, and a function of the model and the client that returns its `Change` or raises `RefusedError`."""

    http: HttpWrite
    plan: Callable


def draw_quads(rng, model, part_count=None):
    """Return random quads for some of the model's features."""
    features = rng.choices(model.features, k=part_count or rng.randint(1, 3))
    return [quad for feature in features for quad in feature.draw_quads(rng, model)]


def draw_write(rng, model):
    (draw,) = rng.choices(list(_WEIGHTS), list(_WEIGHTS.values()))
    return draw(rng, model)


def draw_insertion(rng, model, part_count=None):
    return build_insertion(draw_quads(rng, model, part_count))


def build_insertion(quads):
    return _update(f"INSERT DATA {{ {format_quads(quads)} }}", lambda *_: Change(inserted=rename_blank_nodes(quads)))


def build_count_write(number):
    """Return an update that replaces a count on which no trigger depends."""
    quad = (":probe", ":count", str(number), DEFAULT)
    return _update(
        f"DELETE WHERE {{ :probe :count ?old }} ; INSERT DATA {{ {format_quads([quad])} }}",
        lambda model, _: Change([old for old in model.asserted if old[:2] == quad[:2] and old[3] == DEFAULT], [quad]),
    )


def build_dataset_write(method, text, asserted):
    """Return the PUT or POST of a dump, whose meaning is the `asserted` quads of the model at the time."""

    def plan(model, client):
        require(method == "POST" or client.write is None)
        return Change(model.asserted if method == "PUT" else (), rename_blank_nodes(asserted))

    return Write(HttpWrite(method, GRAPH_STORE, "application/n-quads", text), plan)


def _update(sparql, plan):
    return Write(HttpWrite("POST", "/update", "application/sparql-update", sparql), plan)


def _sample_ground_quads(rng, quads, count):
    # A deleted mark is written again in the next record, so a kill between the two would repeat its run.
    candidates = sorted(quad for quad in quads if is_ground(quad) and quad[3] != HANDLED)
    return rng.sample(candidates, min(count, len(candidates)))


def _select_graph(quads, graph):
    return {quad for quad in quads if quad[3] == graph}


def _draw_deletion(rng, model):
    """Delete stored quads, asserted or not, and sometimes insert others in the same update."""
    deleted = _sample_ground_quads(rng, rng.choice([model.asserted, model.view.quads]), rng.randint(1, 4))
    inserted = rng.choice([[], [], draw_quads(rng, model), deleted[:1]])
    return _update(
        f"DELETE DATA {{ {format_quads(deleted)} }} ; INSERT DATA {{ {format_quads(inserted)} }}",
        lambda *_: Change(deleted, rename_blank_nodes(inserted)),
    )


def _draw_assertion(rng, model):
    """Insert triples that are only inferred."""
    inferred = model.view.quads - model.asserted
    quads = _sample_ground_quads(rng, _select_graph(inferred, rng.choice([DEFAULT, DEFAULT, ":m"])), 2)
    return _update(f"INSERT DATA {{ {format_quads(quads)} }}", lambda *_: Change(inserted=quads))


def _draw_reading(rng, _):
    sensor, value = rng.choice(SENSORS), rng.choice(["20", "35"])

    def plan(model, client):
        require(client.may_read(DEFAULT) or not client.may_append(DEFAULT))
        old_values = model.view_as(client).objects(sensor, ":temperature")
        deleted = [(sensor, ":temperature", old, DEFAULT) for old in old_values]
        return Change(deleted, [(sensor, ":temperature", value, DEFAULT)])

    old = f"{sensor} :temperature ?old"
    return _update(
        f"DELETE {{ {old} }} INSERT {{ {sensor} :temperature {value} }} WHERE {{ OPTIONAL {{ {old} }} }}", plan
    )


def _draw_deletion_by_predicate(rng, _):
    predicate = rng.choice([TYPE, "rdfs:subClassOf", "rdfs:subPropertyOf", "owl:inverseOf", ":in", ":alarmIn"])
    return _update(
        f"DELETE WHERE {{ ?s {predicate} ?o }}",
        lambda model, client: Change([(s, predicate, o, DEFAULT) for s, o in model.view_as(client).pairs(predicate)]),
    )


def _draw_renaming(rng, _):
    """Give a sensor's asserted triples another subject, as far as the client can tell them from the inferred ones."""
    old, new = rng.sample(SENSORS, 2)

    def plan(model, client):
        require(client.may_read(DEFAULT) or not client.may_append(DEFAULT))
        visible = model.view_as(client).quads
        quads = [q for q in _select_graph(visible, DEFAULT) if q[0] == old and (*q[:3], INFERRED) not in visible]
        return Change(quads, [(new, *quad[1:]) for quad in quads])

    where = f"{old} ?p ?o FILTER NOT EXISTS {{ GRAPH {INFERRED} {{ {old} ?p ?o }} }}"
    return _update(f"DELETE {{ {old} ?p ?o }} INSERT {{ {new} ?p ?o }} WHERE {{ {where} }}", plan)


def _draw_clearing(rng, _):
    graph = rng.choice([DEFAULT, ":m", ":log", ":log", INFERRED, None])

    def plan(model, client):
        require(client.write is None if graph is None else client.may_write(graph))
        return Change(model.asserted if graph is None else _select_graph(model.asserted, graph))

    target = "ALL" if graph is None else f"GRAPH {graph}" if graph else "DEFAULT"
    return _update(f"{rng.choice(['CLEAR', 'DROP'])} SILENT {target}", plan)


def _draw_transfer(rng, _):
    verb = rng.choice(["ADD", "COPY", "MOVE"])
    source, target = rng.sample(rng.choice(list(_COPIES.items())), 2)

    def plan(model, client):
        require(client.may_read(source) and client.may_append(target))
        require(not source or client.may_append(source))
        emptied = {"ADD": [], "COPY": [target], "MOVE": [source, target]}[verb]
        require(all(map(client.may_write, emptied)))
        deleted = [quad for quad in model.asserted if quad[3] in emptied]
        return Change(deleted, [(*quad[:3], target) for quad in _select_graph(model.asserted, source)])

    creation = f"CREATE SILENT GRAPH {source} ; " if source else ""  # the model does not know which graphs exist
    return _update(f"{creation}{verb} {source or 'DEFAULT'} TO {target or 'DEFAULT'}", plan)


def _draw_graph_write(rng, model):
    method, graph = rng.choice(["PUT", "POST", "POST"]), rng.choice([DEFAULT, ":m"])
    quads = sorted(_select_graph(draw_quads(rng, model), graph))

    def plan(model, client):
        require(client.may_write(graph) if method == "PUT" else client.may_append(graph))
        return Change(_select_graph(model.asserted, graph) if method == "PUT" else (), rename_blank_nodes(quads))

    path = f"{GRAPH_STORE}?graph={expand(graph)}" if graph else f"{GRAPH_STORE}?default"
    turtle = PROLOGUE + format_quads((*quad[:3], DEFAULT) for quad in quads)
    return Write(HttpWrite(method, path, "text/turtle", turtle), plan)


_WEIGHTS = {
    draw_insertion: 10,
    _draw_deletion: 4,
    _draw_assertion: 2,
    _draw_reading: 2,
    _draw_deletion_by_predicate: 1,
    _draw_renaming: 1,
    _draw_clearing: 1,
    _draw_transfer: 1,
    _draw_graph_write: 2,
}
