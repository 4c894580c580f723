"""A leader's and a follower's histories against a model in pandas, under updates, edits, new settings and kills."""

from __future__ import annotations

import json
import random
from collections import Counter
from contextlib import closing
from itertools import count

import pandas as pd
import pytest
from support.following import wait_until_caught_up
from support.running import free_port
from support.value_histories import (
    EX,
    OBSERVATIONS,
    backfill,
    edit,
    get_history,
    history_arguments,
    observe,
    read_points,
    update,
)
from support.waiting import wait_until

from triplewire.broker.errors import Conflict, Forbidden, NotFound
from triplewire.broker.history.edit.edits import UNDO_DAYS, Edit, EditKind, encode_backfill_chunks
from triplewire.broker.history.points import Position
from triplewire.broker.history.record.change import Change
from triplewire.broker.history.record.file import HistoryFile
from triplewire.broker.history.storage.present_rows import PresentRows
from triplewire.clients import cli

SENSORS = "abcd"
PAST_DAYS = 9  # the times from 1 to this are days of January 2020, and later ones are the numbers of updates


def format_day(day):
    return f"2020-01-{day:02}T00:00:00Z"


def create_frame(rows=()):
    return pd.DataFrame(list(rows), columns=["key", "time", "value"]).astype({"time": int, "value": float})


def unite(*frames):
    """Concatenate points. Of two for one key and time, the later one stays."""
    return pd.concat(frames, ignore_index=True).drop_duplicates(["key", "time"], keep="last")


def select(frame, other, columns=("key", "time")):
    """Return a mask of the points that `other` has too."""
    return frame.set_index(list(columns)).index.isin(other.set_index(list(columns)).index)


class Model:
    """The points of one history. `present_keys` have a value in the dataset, so that their last points are fixed."""

    def __init__(self):
        self.points = create_frame()
        self.present_keys = set()
        self.undo_steps = {}

    def find_editable(self, frame):
        ends = self.points[self.points.key.isin(self.present_keys)].groupby("key").time.max()
        return ~(frame.time >= frame.key.map(ends).astype(float))

    def add(self, rows):
        self.points = unite(self.points, create_frame(rows))

    def backfill(self, edit_id, rows):
        new = create_frame(rows)
        new = new[self.find_editable(new)]
        replaced = self.points[select(self.points, new)]
        self.points = unite(self.points, new)
        self.undo_steps[edit_id] = (new[~select(new, replaced)], replaced, True)
        return {"stored": len(new), "replaced": len(replaced)}

    def delete(self, edit_id, keys, first_day, end_day, above):
        points = self.points
        mask = points.key.isin(keys) & points.time.between(first_day, end_day, "left") & self.find_editable(points)
        mask &= above is None or points.value > above
        self.points = points[~mask]
        self.undo_steps[edit_id] = (create_frame(), points[mask], False)
        return {"deleted": mask.sum()}

    def rename(self, edit_id, old_key, new_key):
        old = self.points[self.points.key == old_key]
        moved = old.assign(key=new_key)
        moved = moved[self.find_editable(moved) & ~select(moved, self.points)]
        own = self.points[self.points.key == new_key].sort_values("time")
        has_value = moved.time.map(lambda time: own[own.time < time].value.tail(1).notna().any()).astype(bool)
        moved = moved[moved.value.notna() | ~has_value]
        removed = old[self.find_editable(old)]
        self.points = unite(self.points[~select(self.points, removed)], moved)
        self.undo_steps[edit_id] = (moved, removed, False)
        return {"moved": len(moved), "dropped": len(old) - len(moved)}

    def undo(self, edit_id):
        created, removed, replaces = self.undo_steps.pop(edit_id)
        removed = removed[self.find_editable(removed)]
        points = self.points[~(select(self.points, created, created.columns) & self.find_editable(self.points))]
        self.points = unite(points, removed) if replaces else unite(removed, points)

    def list_points(self):
        """Return the points as `read_comparable_points` does."""
        return [
            (key, format_day(time) if time <= PAST_DAYS else "", "" if pd.isna(value) else str(int(value)))
            for key, time, value in self.points.sort_values(["key", "time"]).itertuples(index=False)
        ]


def read_comparable_points(broker, name):
    """Return a history's points, without the times that the broker's clock has given."""
    return [(key, time if time < "2021" else "", value) for key, time, value in read_points(broker, name)]


class Trial:
    """Random steps on a leader and its follower. A prefix decides which property the history `values` records."""

    def __init__(self, start, directory, seed):
        self.rng = random.Random(seed)
        self.models = {"values": Model(), "observations": Model()}
        self.brokers = {}
        self._start = start
        self._directory = directory
        self._port = free_port()
        self._numbers = count(PAST_DAYS + 1)
        self._dataset = {"urn:one:": {}, "urn:two:": {}}
        self._namespace = "urn:one:"
        self._start_broker("leader")
        self._start_broker("follower")

    def _start_broker(self, role):
        arguments = [*OBSERVATIONS, *history_arguments("values", "SELECT * { ?s ex:v ?v }")]
        if role == "leader":
            arguments += ["--data", self._directory / role, f"--set=http.port={self._port}"]
        else:
            arguments += ["--follow", self.brokers["leader"].http]
            arguments += [f"--set=store.history_directory={self._directory / role}"]
        self.brokers[role] = self._start(*arguments, f"--set=sparql.prefixes.ex={self._namespace}")

    def _choose_broker(self):
        if self.rng.random() < 0.5 or not self.brokers["follower"].alive:
            return self.brokers["leader"]
        wait_until_caught_up(*self.brokers.values())
        return self.brokers["follower"]

    def _choose_history(self):
        return self.rng.choice(list(self.models.items()))

    def set_value(self):
        sensor, namespace = self.rng.choice(SENSORS), self.rng.choice([self._namespace, *self._dataset])
        number, values = next(self._numbers), self._dataset[namespace]
        is_removal = sensor in values and self.rng.random() < 0.4
        insertion = "" if is_removal else f"; INSERT DATA {{ :{sensor} <{namespace}v> {number} }}"
        update(self._choose_broker(), f"DELETE WHERE {{ :{sensor} <{namespace}v> ?v }} {insertion}")
        values[sensor] = number
        if is_removal:
            del values[sensor]
        if namespace == self._namespace:
            self.models["values"].add([(sensor, number, values.get(sensor))])
            self.models["values"].present_keys = set(values)

    def observe(self):
        sensor, day, value = self.rng.choice(SENSORS), self.rng.randint(1, PAST_DAYS), next(self._numbers)
        observe(self._choose_broker(), (sensor, format_day(day), value))
        self.models["observations"].add([(sensor, day, value)])

    def backfill(self):
        name, model = self._choose_history()
        slots = sorted({(self.rng.choice(SENSORS), self.rng.randint(1, PAST_DAYS)) for _ in range(6)})
        rows = [(sensor, day, next(self._numbers)) for sensor, day in slots]
        counts = backfill(self._choose_broker(), name, [(key, format_day(day), value) for key, day, value in rows])
        assert model.backfill(counts["edit"], rows).items() <= counts.items()

    def delete(self):
        name, model = self._choose_history()
        keys, first_day = self.rng.sample(SENSORS, self.rng.randint(0, 2)), self.rng.randint(1, PAST_DAYS)
        end_day = self.rng.choice([self.rng.randint(first_day, PAST_DAYS), 10**6])
        above = self.rng.choice([None, next(self._numbers) // 2])
        parameters = {"key": [EX + key for key in keys], "from_": format_day(first_day)}
        parameters |= {"to": format_day(end_day)} if end_day <= PAST_DAYS else {}
        counts = edit(self._choose_broker(), "delete", name, **parameters, **({"above": above} if above else {}))
        assert model.delete(counts["edit"], keys or [*SENSORS], first_day, end_day, above).items() <= counts.items()

    def rename(self):
        name, model = self._choose_history()
        old_key, new_key = self.rng.sample(SENSORS, 2)
        if (model.points.key == old_key).any():
            counts = edit(self._choose_broker(), "rename", name, key=EX + old_key, new_key=EX + new_key)
            assert model.rename(counts["edit"], old_key, new_key).items() <= counts.items()

    def undo(self):
        name, model = self._choose_history()
        if edit_ids := list(filter(None, model.undo_steps)):
            edit_id = self.rng.choice(edit_ids[-3:])
            edit(self._choose_broker(), "undo", name, edit=edit_id)
            model.undo(edit_id)

    def kill_leader(self):
        self.brokers["leader"].kill()
        self._start_broker("leader")

    def kill_or_start_follower(self):
        if self.brokers["follower"].alive:
            self.brokers["follower"].kill()
        else:
            self._start_broker("follower")

    def change_settings(self):
        self.compare()
        for broker in self.brokers.values():
            broker.stop()
        (self._namespace,) = self._dataset.keys() - {self._namespace}
        self._start_broker("leader")
        self._start_broker("follower")
        model, values, time = self.models["values"], self._dataset[self._namespace], next(self._numbers)
        latest = dict(model.points.sort_values("time")[["key", "value"]].itertuples(index=False))
        latest = {key: value for key, value in latest.items() if pd.notna(value)}
        model.add([(key, time, values.get(key)) for key in SENSORS if latest.get(key) != values.get(key)])
        model.present_keys = set(values)

    def compare(self):
        if not self.brokers["follower"].alive:
            self._start_broker("follower")
        wait_until_caught_up(*self.brokers.values())
        for name, model in self.models.items():
            for broker in self.brokers.values():
                assert read_comparable_points(broker, name) == model.list_points()


@pytest.mark.slow
@pytest.mark.timeout(300)
@pytest.mark.parametrize("seed", range(3))
def test_histories_of_leader_and_follower_equal_the_model(start, tmp_path, seed):
    trial = Trial(start, tmp_path, seed)
    frequent = Counter(set_value=50, observe=30, backfill=20, delete=20, rename=15, undo=15, compare=6)
    steps = [*(frequent + Counter(kill_leader=2, kill_or_start_follower=3, change_settings=2)).elements()]
    trial.rng.shuffle(steps)
    for step in [*steps, "compare"]:
        getattr(trial, step)()
    assert cli.run(["verify", str(tmp_path / "leader")]) == 0


@pytest.mark.slow
@pytest.mark.parametrize("is_follower_restarted", [False, True])
def test_follower_reports_the_period_of_an_edit_that_a_restored_leader_lacks(start, tmp_path, is_follower_restarted):
    arguments = [*OBSERVATIONS, f"--set=http.port={free_port()}"]
    leader = start(*arguments, "--data", tmp_path / "data")
    follower_arguments = [*OBSERVATIONS, "--follow", leader.http, f"--set=store.history_directory={tmp_path}/own"]
    follower = start(*follower_arguments)
    backfill(leader, "observations", [("a", format_day(day), day) for day in range(1, 6)])
    assert cli.run(["backup", "--without-secrets", "--data", str(tmp_path / "data"), str(tmp_path / "backup")]) == 0
    edit(follower, "delete", "observations", from_=format_day(4))
    if is_follower_restarted:
        follower.stop()
    leader.stop()
    start(*arguments, "--data", tmp_path / "backup")
    if is_follower_restarted:
        follower = start(*follower_arguments)

    def read_missing_periods():
        return get_history(follower, "observations", to="2021-01-01").headers.get("Triplewire-Missing")

    wait_until(read_missing_periods)
    assert read_missing_periods() == "2020-01-04T00:00:00Z/2020-01-05T00:00:00.000001Z"


def apply_edit(file, edit_id, kind, arguments, day=0, **fields):
    fields = {"graphs": None, "key_column_count": 1, "has_time": True} | fields
    change = Change(day * 86_400_000, edit=Edit(history="a", id=edit_id, kind=kind, arguments=arguments, **fields))
    ((_, outcome),) = file.append([change], Position(1, 1))
    return outcome


DELETE_ALL = json.dumps({"keys": None, "from": 0, "to": 9, "above": None, "below": None})
(ONE_POINT,) = encode_backfill_chunks({"<urn:a>": {1: (2, 1.0, None)}})


def test_repeated_record_is_applied_once_and_undoing_ends_with_its_period(tmp_path):
    with closing(HistoryFile(tmp_path / "a.sqlite")) as file:
        apply_edit(file, "first", EditKind.DELETE, DELETE_ALL)
        apply_edit(file, "fill", EditKind.BACKFILL, ONE_POINT)
        apply_edit(file, "first", EditKind.DELETE, DELETE_ALL)
        assert apply_edit(file, "second", EditKind.DELETE, DELETE_ALL)["deleted"] == 1
        assert isinstance(apply_edit(file, "undo", EditKind.UNDO, '{"edit": "second"}', UNDO_DAYS + 1), NotFound)
        assert file.has_keys()
        file.forget_old_edits(1)
        assert not file.has_keys()


def test_undoing_a_deletion_keeps_a_value_that_was_corrected_since(tmp_path):
    (correction,) = encode_backfill_chunks({"<urn:a>": {1: (2, 7.0, None)}})
    delete_above_five = json.dumps(json.loads(DELETE_ALL) | {"above": 5})
    with closing(HistoryFile(tmp_path / "a.sqlite")) as file:
        apply_edit(file, "fill", EditKind.BACKFILL, ONE_POINT)
        apply_edit(file, "delete", EditKind.DELETE, DELETE_ALL)
        apply_edit(file, "correct", EditKind.BACKFILL, correction)
        assert apply_edit(file, "undo", EditKind.UNDO, '{"edit": "delete"}')["restored"] == 0
        assert apply_edit(file, "count", EditKind.DELETE, delete_above_five)["deleted"] == 1


def test_edit_is_ignored_by_a_history_with_other_graphs_or_columns(tmp_path):
    with closing(HistoryFile(tmp_path / "a.sqlite")) as file:
        file.require_reconciliation(frozenset({"urn:private"}), "")
        assert isinstance(apply_edit(file, "a", EditKind.BACKFILL, ONE_POINT, graphs=frozenset({""})), Forbidden)
        assert isinstance(apply_edit(file, "b", EditKind.BACKFILL, ONE_POINT, key_column_count=2), Conflict)
        assert not file.has_keys()


@pytest.mark.parametrize("is_forgotten", [False, True])
@pytest.mark.parametrize(
    ("kind", "arguments"),
    [
        (EditKind.DELETE, DELETE_ALL),
        (EditKind.RENAME, '[["<urn:a>", "<urn:b>"]]'),
        (EditKind.BACKFILL, *encode_backfill_chunks({"<urn:a>": {1: (2, 7.0, None)}})),
    ],
)
def test_reconciliation_respects_an_edit_until_the_row_is_corrected(tmp_path, kind, arguments, is_forgotten):
    def reconcile(number, *, has_missed_records):
        rows = PresentRows("fingerprint", replaces_points=has_missed_records)
        rows.add([("<urn:a>", 1, (2, number, None))])
        file.append([Change(0, present_rows=rows)], Position(1, 1))

    with closing(HistoryFile(tmp_path / "a.sqlite")) as file:
        reconcile(1.0, has_missed_records=True)
        apply_edit(file, "edit", kind, arguments)
        file.forget_old_edits(int(is_forgotten))
    with closing(HistoryFile(tmp_path / "a.sqlite")) as file:
        reconcile(1.0, has_missed_records=True)
        reconcile(1000.0, has_missed_records=False)  # a new query converts the unit
        assert file.recorded_point_count == 0
        reconcile(2.0, has_missed_records=True)
        assert file.recorded_point_count == 1


def test_undo_record_of_an_older_version_keeps_the_added_points(tmp_path):
    with closing(HistoryFile(tmp_path / "a.sqlite")) as file:
        apply_edit(file, "fill", EditKind.BACKFILL, ONE_POINT)
        apply_edit(file, "undo", EditKind.UNDO, '{"edit": "fill"}')
        assert apply_edit(file, "count", EditKind.DELETE, DELETE_ALL)["deleted"] == 1
