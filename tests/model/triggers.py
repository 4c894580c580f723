"""Naive triggers: one run for each new solution, each on the state that the previous run has left.

The broker may choose the order of the runs, and may put retention between them. So these triggers and their data are
chosen to reach the same state in every order.
"""

from __future__ import annotations

import json
from collections.abc import Callable
from functools import partial
from hashlib import blake2b
from typing import NamedTuple

from .inference import ROOMS, SENSORS
from .naive import Change, Feature
from .rdf import (
    DEFAULT,
    HANDLED,
    TYPE,
    expand,
    format_integer,
    format_time,
    parse_integer,
    parse_time,
    rename_blank_nodes,
)

ALARM_IN = ":alarmIn"
_MAX_DEPTH = 5  # less than the longest backlog, which must not count as a loop
_HOT_SENSOR = "?sensor a :Sensor ; :in ?room ; :temperature ?t FILTER(?t > 30)"
_SILENT_SENSOR = """?sensor a :Sensor FILTER NOT EXISTS { ?o sosa:madeBySensor ?sensor }
    FILTER NOT EXISTS { GRAPH :m { ?o sosa:madeBySensor ?sensor } }"""


class Trigger(NamedTuple):
    """An update, and a function of the model that returns the change for each solution of its WHERE clause."""

    update: str
    solve: Callable


def _trigger(update):
    """Turn a function into the `Trigger` of an update."""
    return partial(Trigger, update)


def find_hot_sensors(view):
    """Return the solutions of `_HOT_SENSOR`."""
    sensors = view.subjects(TYPE, ":Sensor")
    hot = [(sensor, t) for sensor, t in view.pairs(":temperature") if sensor in sensors and parse_integer(t) > 30]
    return [(sensor, room, t) for sensor, t in hot for room in view.objects(sensor, ":in")]


def _find_silent_sensors(view):
    heard = {sensor for graph in (DEFAULT, ":m") for _, sensor in view.pairs("sosa:madeBySensor", graph)}
    return set(view.subjects(TYPE, ":Sensor")) - heard


@_trigger("""DELETE { ?visitor :entered ?room . ?room :count ?n } INSERT { ?room :count ?next } WHERE {
    ?visitor :entered ?room
    OPTIONAL { ?room :count ?n FILTER NOT EXISTS { ?room :count ?higher FILTER(?higher > ?n) } }
    BIND(COALESCE(?n, 0) + 1 AS ?next) }""")
def count_visitors(model):
    for visitor, room in model.view.pairs(":entered"):
        n = max(map(int, model.view.objects(room, ":count")), default=0)
        deleted = [(visitor, ":entered", room, DEFAULT), (room, ":count", str(n), DEFAULT)]
        yield (visitor, room, n), Change(deleted, [(room, ":count", str(n + 1), DEFAULT)])


@_trigger(f"INSERT {{ [] :alarmIn ?room }} WHERE {{ {_HOT_SENSOR} FILTER NOT EXISTS {{ ?alarm :alarmIn ?room }} }}")
def raise_alarm(model):
    for sensor, room, t in find_hot_sensors(model.view):
        if not model.view.subjects(ALARM_IN, room):
            yield (sensor, room, t), Change(inserted=rename_blank_nodes([("_:alarm", ALARM_IN, room, DEFAULT)]))


@_trigger(f"DELETE {{ ?alarm :alarmIn ?room }} WHERE {{ ?alarm :alarmIn ?room FILTER NOT EXISTS {{ {_HOT_SENSOR} }} }}")
def clear_alarm(model):
    hot_rooms = {room for _, room, _ in find_hot_sensors(model.view)}
    for alarm, room in model.view.pairs(ALARM_IN):
        if room not in hot_rooms:
            yield (alarm, room), Change([(alarm, ALARM_IN, room, DEFAULT)])


@_trigger(f"INSERT {{ ?sensor a :Silent }} WHERE {{ {_SILENT_SENSOR} FILTER NOT EXISTS {{ ?sensor a :Silent }} }}")
def mark_silent(model):
    for sensor in _find_silent_sensors(model.view).difference(model.view.subjects(TYPE, ":Silent")):
        yield sensor, Change(inserted=[(sensor, TYPE, ":Silent", DEFAULT)])


@_trigger(f"DELETE {{ ?sensor a :Silent }} WHERE {{ ?sensor a :Silent FILTER NOT EXISTS {{ {_SILENT_SENSOR} }} }}")
def unmark_silent(model):
    for sensor in set(model.view.subjects(TYPE, ":Silent")) - _find_silent_sensors(model.view):
        yield sensor, Change([(sensor, TYPE, ":Silent", DEFAULT)])


@_trigger("INSERT { GRAPH :log { ?part :wasPartOf ?whole } } WHERE { ?part :partOf ?whole }")
def log_parts(model):
    """Leave the solution as it is, so that it runs again only if it returns."""
    for part, whole in model.view.pairs(":partOf"):
        yield (part, whole), Change(inserted=[(part, ":wasPartOf", whole, ":log")])


@_trigger("""DELETE { ?task :due ?time } INSERT { ?task sosa:resultTime ?now }
    WHERE { ?task :due ?time FILTER(?time <= NOW()) BIND(NOW() AS ?now) }""")
def finish_task(model):
    """Depend on the clock, and hand the subject over to retention."""
    for task, time in model.view.pairs(":due"):
        if parse_time(time) <= model.now_s:
            finished = (task, "sosa:resultTime", format_time(model.now_s), DEFAULT)
            yield (task, time), Change([(task, ":due", time, DEFAULT)], [finished])


def _build_mark(part, whole):
    """Return the quad that is stored for a solution of `log_parts`, the only trigger whose solutions outlast a run."""

    def digest(value):
        return blake2b(json.dumps(value, sort_keys=True).encode(), digest_size=16).hexdigest()

    update = digest([log_parts.update, [], []])
    solution = digest({"part": ["iri", expand(part)], "whole": ["iri", expand(whole)]})
    return f"{HANDLED}:trigger:log_parts", f"{HANDLED}:update:{update}", f"{HANDLED}:{solution}", HANDLED


# A trigger that undoes another must come with it. Otherwise the result would depend on short-lived states.
_GROUPS = ((count_visitors,), (raise_alarm, clear_alarm), (mark_silent, unmark_silent), (log_parts,), (finish_task,))


class Triggers(Feature):
    """A random selection of the triggers of this module."""

    def __init__(self, rng):
        self._handled = set()  # the solutions that still hold after their run
        self.choose(rng)

    def choose(self, rng):
        """Make another selection, as a reload does. The triggers that stay remember their solutions."""
        groups = rng.sample(_GROUPS, rng.choice([2, 2, 3, 3, len(_GROUPS)]))
        self._triggers = {trigger.solve.__name__: trigger for group in groups for trigger in group}
        self._handled = {solution for solution in self._handled if solution[0] in self._triggers}

    def build_settings(self, directory):
        print("triggers:", *self._triggers)
        return {"triggers": {name: {"update": t.update, "max_depth": _MAX_DEPTH} for name, t in self._triggers.items()}}

    def draw_quads(self, rng, model):
        room, sensors = rng.choice(ROOMS), rng.sample(SENSORS, rng.randint(1, 2))
        visitors = rng.sample(range(20), rng.choice([1, 2, 3, 2 * _MAX_DEPTH]))
        readings = [(sensor, ":temperature", format_integer(rng.choice([20, 21, 31, 35, 36]))) for sensor in sensors]
        classes = [(sensor, TYPE, rng.choice([":Sensor", ":Thermometer"])) for sensor in sensors]
        triples = rng.choice(
            [
                *[[(f":visitor{number}", ":entered", room) for number in visitors]] * 2,
                *[[*readings, *classes, *((sensor, ":in", room) for sensor in sensors)]] * 2,
                readings,
                [(f":task{rng.getrandbits(32)}", ":due", format_time(model.now_s + rng.choice([0, 1, 5, 20]), rng))],
                [(":Silent", "rdfs:subClassOf", ":Faulty")],
            ]
        )
        return [(*triple, DEFAULT) for triple in triples]

    def react(self, model):
        changes = {(name, row): change for name, t in self._triggers.items() for row, change in t.solve(model)}
        self._handled &= changes.keys()
        marks = {_build_mark(*row): (name, row) for name, row in changes if name == "log_parts"}
        stored_marks = {quad for quad in model.asserted if quad[3] == HANDLED}
        self._handled.update(marks[mark] for mark in stored_marks & marks.keys())
        due_marks = {mark for mark, solution in marks.items() if solution in self._handled}
        if "log_parts" in self._triggers and stored_marks != due_marks:  # the marks of a removed trigger stay
            return Change(stored_marks, due_marks)
        solution = min(changes.keys() - self._handled, default=None)
        if solution is None:
            return None
        self._handled.add(solution)
        return changes[solution]

    def restart(self):
        self._handled.clear()
