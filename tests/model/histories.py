"""Naive histories: each query is evaluated before and after each record that `triplewire journal dump` prints.

The model cannot predict the points by itself, because the broker chooses the order of its own updates. The records
that a program has written without the rules count as one change, together with the inference that follows them, if that
changes a predicate of the query.
"""

from __future__ import annotations

import contextlib
import io
import json
from collections import Counter
from collections.abc import Callable
from datetime import datetime
from itertools import pairwise
from typing import NamedTuple

from triplewire.clients import cli

from .naive import CLIENTS, OPERATOR
from .queries import UNBOUND
from .rdf import DEFAULT, TYPE, View, parse_integer, parse_json_term, parse_nquads, parse_time
from .writes import HttpWrite


class History(NamedTuple):
    """The pattern of a history, its graph, and a function of a view that returns its rows as key, time and value."""

    pattern: str
    graph: str
    find_rows: Callable

    @property
    def has_time(self):
        return "?time" in self.pattern

    def reads_change(self, before, after):
        """Return whether two moments differ in a predicate of the pattern."""
        words = self.pattern.replace(" a ", f" {TYPE} ").replace("COPY", after.copy_property).split()
        return any(quad[1] in words for quad in before.quads ^ after.quads)


def _find_readings(view):
    return [
        (sensor, time, value)
        for observation, sensor in view.pairs("sosa:madeBySensor", ":m")
        for time in view.objects(observation, "sosa:resultTime", ":m")
        for result in view.objects(observation, "sosa:hasResult", ":m")
        for value in view.objects(result, "qudt:value", ":m")
    ]


def _find_uncopied(view):
    return [(s, None, t) for s, t in view.pairs(":temperature") if t not in view.objects(s, view.copy_property)]


HISTORIES = {
    # Inference adds and removes sensors, a trigger counts, and retention deletes the observations.
    "temperatures": History(
        "?key a :Sensor ; :temperature ?value",
        DEFAULT,
        lambda view: [(s, None, t) for s, t in view.pairs(":temperature") if s in view.subjects(TYPE, ":Sensor")],
    ),
    # This has rows only while inference is off, and in the states whose inferred triples are out of date.
    "uncopied": History("?key :temperature ?value FILTER NOT EXISTS { ?key COPY ?value }", DEFAULT, _find_uncopied),
    "counts": History("?key :count ?value", DEFAULT, lambda view: [(s, None, n) for s, n in view.pairs(":count")]),
    "readings": History(
        "GRAPH :m { ?o sosa:madeBySensor ?key ; sosa:resultTime ?time ; sosa:hasResult/qudt:value ?value }",
        ":m",
        _find_readings,
    ),
}


class Moment(View):
    """The dataset after a record, with the time and the author of that record, and the property that was inferred."""

    def __init__(self, quads, copy_property, time_ms=None, author=""):
        super().__init__(quads)
        self.copy_property = copy_property
        self.time_ms = time_ms
        self.author = author


class Point(NamedTuple):
    """A point. Its time is None if it is that of the broker's first start."""

    history: str
    key: str
    time_ms: int | None
    value: str


class State(NamedTuple):
    """The points that the leader had after a record, in the order of time."""

    sequence: int
    points: tuple[Point, ...]


class Histories:
    """The checks of all histories, which do nothing unless they are enabled.

    Attributes:
        state: The leader's state at the last check, or None if its directory is new.
        sender: The client whose write the next check sees. Unless it may write a graph, it replaces no point from it.
    """

    def __init__(self, inference, *, is_enabled):
        self._inference = inference
        self._checked_copy_property = inference.copy_property
        self.is_enabled = is_enabled
        self.max_age = ""  # too long to delete anything; a reload that changes it opens the files again
        self.state = None
        self.sender = OPERATOR
        self._new_points = []  # of the last check
        self._follower_points = ()
        self._snapshot_count = None

    def build_settings(self):
        return {
            name: {
                "query": f"SELECT ?key ?value {'?time' * history.has_time} {{ {history.pattern} }}".replace(
                    "COPY", self._inference.copy_property
                ),
                "key": "key",
                "value": "value",
                "time": "time" * history.has_time,
                "max_age": self.max_age,
            }
            for name, history in HISTORIES.items()
            if self.is_enabled
        }

    def check_leader(self, leader, directory):
        """Assert that the leader has gained exactly the points of the records since the last check."""
        if not self.is_enabled:
            return
        state = self.state or State(0, ())
        records = _read_records(directory, state.sequence)
        moments = self._list_moments(records, frozenset(parse_nquads(leader.download())))
        fixed_points = {
            point[:3]
            for point in state.points
            if HISTORIES[point.history].has_time and not self.sender.may_write(HISTORIES[point.history].graph)
        }
        self.sender = OPERATOR
        new_points = [point for point in _list_points(moments, state.points) if point[:3] not in fixed_points]
        if self.state is None:  # the history starts after the record of the start's inference, if there is one
            first = int(len(moments) > 1 and "inference" in moments[1].author)
            start = Moment(moments[first].quads, self._inference.copy_property)
            new_points = _list_points([Moment((), ""), start, *moments[first + 1 :]])
        points, has_missing_period = _read_points(leader)
        assert not has_missing_period
        expected_points = _merge(state.points, new_points)
        assert _is_same(points, expected_points), f"the leader has {points}, instead of {expected_points}"
        self._new_points = new_points
        self.state = State(state.sequence + len(records), points)
        for client in CLIENTS:
            names = [history["name"] for history in json.loads(_get(leader, client, "/history").text)["histories"]]
            assert names == [name for name, history in HISTORIES.items() if client.may_read(history.graph)]

    def _list_moments(self, records, quads):
        """Return the dataset before some records and after each, given its quads after the last."""
        moments, copy_property = [], self._inference.copy_property
        for record in reversed(records):
            time_ms = round(datetime.fromisoformat(record["time"]).timestamp() * 1000)
            moments.insert(0, Moment(quads, copy_property, time_ms, record["author"] or record["client"][:12]))
            added, removed = (parse_nquads("\n".join(record[side])) for side in ("added", "removed"))
            quads = quads.difference(added).union(removed)
            if "inference" in moments[0].author:
                copy_property = self._checked_copy_property
        self._checked_copy_property = self._inference.copy_property
        return [Moment(quads, copy_property), *moments]

    def restart_follower(self, follower):
        """Expect further points on top of those that a restarted follower has now."""
        if self.is_enabled:
            self._follower_points, _ = _read_points(follower)
            self._snapshot_count = follower.call("count_snapshots")

    def check_follower(self, follower, snapshot_count):
        """Assert that the follower has gained the same points as the leader, or else reports a missing period."""
        if not self.is_enabled:
            return
        points, has_missing_period = _read_points(follower)
        if self._snapshot_count is None:
            assert points == self.state.points
        elif snapshot_count == self._snapshot_count:
            assert points == _merge(self._follower_points, self._new_points)
        else:
            assert has_missing_period or points == self._follower_points
        self._follower_points = points
        self._snapshot_count = snapshot_count


def _omit_outdated(moments, history):
    """Leave out the states that were written without the rules, directly before an inference that a history reads."""
    moments = [moment for moment in moments if not moment.author.startswith("history")]
    remaining, outdated_count, is_relevant = moments[:1], 0, False
    for before, moment in pairwise(moments):
        if "inference" in moment.author:
            is_relevant |= history.reads_change(before, moment)
            if is_relevant:
                del remaining[len(remaining) - outdated_count :]
                outdated_count = 0
        remaining.append(moment)
        if moment.author in {"load", "end of inference"}:
            outdated_count += 1
        else:
            outdated_count, is_relevant = 0, False
    return remaining


def _list_points(moments, earlier_points=()):
    """Return the points for a series of states of the dataset, in their order."""
    points = []
    for name, history in HISTORIES.items():
        for before, after in pairwise(moments if history.has_time else _omit_outdated(moments, history)):
            time_ms = after.time_ms
            old_rows, new_rows = Counter(history.find_rows(before)), Counter(history.find_rows(after))
            values = {}
            for key, time, value in sorted(new_rows - old_rows, key=lambda row: parse_integer(row[2])):
                if time is None or parse_time(time) is not None:
                    values[key, time_ms if time is None else round(parse_time(time) * 1000)] = value
            if not history.has_time:
                gone_keys = {row[0] for row in old_rows} - {row[0] for row in new_rows}
                values |= {(key, time_ms): UNBOUND for key in gone_keys}
                for key in {row[0] for row in old_rows - new_rows} - {key for key, _ in values}:
                    recorded = [point.value for point in (*earlier_points, *points) if point[:2] == (name, key)]
                    remaining = sorted((row[2] for row in new_rows if row[0] == key), key=parse_integer)
                    if recorded[-1] not in remaining:  # the newest of the competing rows takes over
                        newest_first = (value for value in reversed(recorded) if value in remaining)
                        values[key, time_ms] = next(newest_first, remaining[-1])
            points += [Point(name, *key_and_time, value) for key_and_time, value in values.items()]
    return points


def _merge(points, new_points):
    """Add points to a history. One with a time of its own replaces an earlier one."""
    merged = {
        point[:3] if HISTORIES[point.history].has_time else number: point
        for number, point in enumerate([*points, *new_points])
    }
    return _sort(merged.values())


def _sort(points):
    return tuple(sorted(points, key=lambda p: (p.history, p.key, p.time_ms if HISTORIES[p.history].has_time else 0)))


def _is_same(points, expected_points):
    return len(points) == len(expected_points) and all(
        point == expected._replace(time_ms=expected.time_ms or point.time_ms)
        for point, expected in zip(points, expected_points, strict=True)
    )


def _read_records(directory, after):
    with contextlib.redirect_stdout(io.StringIO()) as output:
        assert cli.run(["journal", "dump", str(directory), "--after", str(after), "--format", "json"]) == 0
    return list(map(json.loads, output.getvalue().splitlines()))


def _get(broker, client, path):
    response = broker.send(client, HttpWrite("GET", path, "text/plain", ""))
    assert response.status == 200, response.text
    return response


def _read_points(broker):
    """Return all points of a broker, and whether it lacks a period."""
    points, has_missing_period = [], False
    for name in HISTORIES:
        response = _get(broker, OPERATOR, f"/history/{name}")
        has_missing_period |= response.getheader("Triplewire-Missing") is not None
        for row in json.loads(response.text)["results"]["bindings"]:
            time_ms = round(datetime.fromisoformat(row["time"]["value"]).timestamp() * 10**6) // 1000
            value = parse_json_term(row["value"]) if "value" in row else UNBOUND
            points.append(Point(name, parse_json_term(row["key"]), time_ms, value))
    return _sort(points), has_missing_period
