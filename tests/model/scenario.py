"""A leader, an optional follower and the model, with the steps that change them together."""

from __future__ import annotations

import contextlib
import copy
import shutil
from http.client import HTTPException
from itertools import count, filterfalse
from typing import NamedTuple

from triplewire.broker.config import Config, StoreConfig
from triplewire.broker.server.stores import open_store
from triplewire.clients import cli

from .histories import Histories
from .inference import GRAPH_LISTS, INFERRED, SENSORS, Inference
from .inputs import MeterInput
from .mistakes import MISTAKES
from .naive import CLIENTS, EDITOR, OPERATOR, Change, Model, RefusedError
from .queries import QUERIES
from .rdf import (
    DEFAULT,
    HANDLED,
    PREFIXES,
    PROLOGUE,
    describe_blank_nodes,
    expand,
    format_quads,
    is_blank,
    is_ground,
    parse_nquads,
    rename_blank_nodes,
)
from .retention import MAX_AGE_S, PAUSE_AFTER_LOAD_S, Retention
from .triggers import ALARM_IN, Triggers
from .validation import Validation, is_header_of_named_report
from .writes import (
    GRAPH_STORE,
    HttpWrite,
    build_count_write,
    build_dataset_write,
    build_insertion,
    draw_insertion,
    draw_quads,
    draw_write,
)

STEP_WEIGHTS = {}


def step(weight):
    """Make a method one of the random steps."""

    def register(method):
        STEP_WEIGHTS[method] = weight
        return method

    return register


class RdfFile(NamedTuple):
    """The text of a file, and the quads that loading it must assert."""

    text: str
    asserted: frozenset
    suffix: str = ".nq"


class Scenario:
    """One example. Each step does the same to the brokers and to the model, and `check` compares them.

    The leader always listens on `port`, so that the follower finds it after a restart.
    """

    def __init__(self, rng, directory, leader, follower, port):
        self._rng = rng
        self._directory = directory
        self._leader = leader
        self._follower = follower
        self._port = port
        self._numbers = count(1)
        self._inference = Inference()
        self._validation = Validation(rng)
        self._triggers = Triggers(rng)
        self._retention = Retention()
        self._model = Model([self._inference, self._triggers, self._retention, self._validation])
        self._leader_settings = self._follower_settings = None  # those that are in force
        self._histories = Histories(self._inference, is_enabled=rng.random() < 0.4)
        self._input = MeterInput(is_enabled=rng.random() < 0.4)
        self._data = self._name_path("data")
        self._has_leader_restarted = self._was_reload_refused = False
        self._keyed_writes = []
        self._dumps = []
        self._backups = []
        self._asserted_by_sequence = {}  # the settled states that the current journal has

    def run(self, step_count, *, restarts_follower=False):
        """Take random steps. With `restarts_follower`, a follower on disk is restarted after each of them."""
        self._start_leader()
        if restarts_follower or self._rng.random() < 0.25:
            self._start_follower(is_on_disk=restarts_follower or self._rng.random() < 0.6)
        self._send(self._leader, OPERATOR, draw_insertion(self._rng, self._model, 6))
        self.check()
        for method in self._rng.choices(list(STEP_WEIGHTS), list(STEP_WEIGHTS.values()), k=step_count):
            print(f"--- {method.__name__}")
            method(self)
            self.check()
            if restarts_follower:
                self.restart_follower_on_disk()
                self.check()

    def run_starts_and_reloads(self, step_count):
        """Take only the steps that write without the rules or change them, with histories and usually a follower."""
        self._histories.is_enabled = True
        self._start_leader()
        if self._rng.random() < 0.7:
            self._start_follower(is_on_disk=False)
        steps = [self.reload, self.restart, self.load_into_directory, self.start_without_settings, self.rename_copy]
        for method in self._rng.choices([*steps, self.rename_copy], k=step_count):
            temperature = (self._rng.choice(SENSORS), ":temperature", str(next(self._numbers)), DEFAULT)
            self._send(self._leader, OPERATOR, build_insertion([temperature]))
            self.check()
            print(f"--- {method.__name__}")
            method()
            self.check()

    def _start_follower(self, *, is_on_disk):
        print("start a follower")
        settings = self._build_settings() | {"follow": {"url": self._url(self._leader)}}
        settings["inference"] = {}
        if is_on_disk:
            flush_s = self._rng.choice([0.01, 30])
            settings["store"] = {"data": str(self._name_path("copy")), "engine": "disk", "flush_s": flush_s}
        else:
            settings["store"] = {"history_directory": str(self._name_path("histories"))}
        self._follower_settings = settings
        self._follower.start(self._name_path("follower.toml"), settings, self._model.now_s)
        self.subscribe()

    def check(self):
        """Let the brokers and the model finish their work, and compare their datasets and subscriptions."""
        model = self._model
        model.settle()
        health = self._leader.call("settle", model.now_s, model.clock_error_s)
        sequence = health["journal"]["last_sequence"]
        self._asserted_by_sequence[sequence] = model.asserted
        if self._follower.port:
            self._follower.call("catch_up", sequence, self._has_leader_restarted)
            snapshot_count = self._follower.call("settle", model.now_s, model.clock_error_s)["following"]["snapshots"]
        self._has_leader_restarted = False
        for broker in self._running_brokers:
            quads = parse_nquads(broker.download())
            _assert_same(list(filterfalse(is_header_of_named_report, quads)), model.view.quads, self._name(broker))
            for subscription in broker.update_subscriptions():
                view = self._inference.restrict_view(model.view_as(subscription.client))
                expected = QUERIES[subscription.query](view, model.now_s)
                _assert_same(subscription.rows, expected, f"{subscription.query} at {self._name(broker)}")
        self._histories.check_leader(self._leader, self._data)
        if self._follower.port:
            self._histories.check_follower(self._follower, snapshot_count)
        has_max_age = self._retention.is_enabled or (self._histories.is_enabled and self._histories.max_age)
        holds_deletions = has_max_age and model.clock_error_s > 3 * 86_400
        expected_problems = {"deletions": holds_deletions, "settings": self._was_reload_refused}
        assert set(health["problems"]) == {name for name, is_expected in expected_problems.items() if is_expected}
        assert health["dataset"]["quads"] == len(quads)
        for feature in model.features:
            feature.check_health(model, health)
        self._check_hidden_inference(sequence)

    def _check_hidden_inference(self, sequence):
        """Check that `GRAPH ?g` gives each triple once, and that a GET and an unchanged PUT change nothing."""
        model, broker = self._model, self._running_brokers[-1]
        visible_quads = self._inference.restrict_view(model.view).quads
        quads = broker.query("SELECT ?s ?p ?o ?g { GRAPH ?g { ?s ?p ?o } }")
        named_quads = [quad for quad in visible_quads if quad[3] != DEFAULT]
        _assert_same(list(filterfalse(is_header_of_named_report, quads)), named_quads, "GRAPH ?g")
        for graph in {DEFAULT, ":m"}.intersection(quad[3] for quad in model.asserted):
            path = f"{GRAPH_STORE}?graph={expand(graph)}" if graph else f"{GRAPH_STORE}?default"
            response = broker.send(EDITOR, HttpWrite("GET", path, "text/plain", ""), Accept="application/n-triples")
            triples = [(*quad[:3], DEFAULT) for quad in model.asserted if quad[3] == graph]
            _assert_same(parse_nquads(response.text), triples, f"GET {path}")
            other_terms = {term for quad in model.asserted if quad[3] != graph for term in quad}
            if any(is_blank(term) and term in other_terms for triple in triples for term in triple):
                continue  # a document cannot refer to a blank node of another graph
            put = HttpWrite("PUT", path, "application/n-triples", response.text)
            response = broker.send(OPERATOR, put, **{"If-Match": response.getheader("ETag")})
            assert response.status == 204, response.text
        assert self._leader.call("settle", model.now_s, model.clock_error_s)["journal"]["last_sequence"] == sequence

    # --- clients ----------------------------------------------------------------------------------------------------

    @step(40)
    def write(self):
        key = self._rng.choice([None, f"key-{next(self._numbers)}"])
        self._send(self._draw_broker(), self._draw_client(), draw_write(self._rng, self._model), key)

    @step(5)
    def retry(self):
        """Use an earlier idempotency key again, usually for the same request."""
        if self._keyed_writes:
            client, write, key = self._rng.choice(self._keyed_writes)
            other_client, other_write = self._draw_client(), draw_insertion(self._rng, self._model)
            client, write = self._rng.choice([*[(client, write)] * 4, (other_client, write), (client, other_write)])
            self._send(self._draw_broker(), client, write, key)

    @step(5)
    def subscribe(self):
        broker = self._draw_broker()
        for query in self._rng.sample(list(QUERIES), 2):
            client = self._draw_client()
            print(f"{client.name} subscribes at {self._name(broker)}: {query}")
            broker.subscribe(client, query)

    @step(10)
    def pass_time(self):
        self._model.now_s += self._rng.choice([1, 5, PAUSE_AFTER_LOAD_S - 1, PAUSE_AFTER_LOAD_S, 15, MAX_AGE_S])
        print(f"the time is {self._model.now_s}")

    @step(2)
    def set_clock_ahead_briefly(self):
        """Let triggers and subscriptions see a wrong time, perhaps across a restart. Retention must ignore it."""
        model = self._model
        model.clock_error_s = self._rng.choice([86_400, 10 * 365 * 86_400])
        model.now_s += model.clock_error_s
        self.check()
        if self._rng.random() < 0.3:
            self._leader.stop()
            self._start_leader()
            self.check()
        model.now_s -= model.clock_error_s
        model.clock_error_s = 0

    # --- dumps and loads --------------------------------------------------------------------------------------------

    @step(5)
    def take_dump(self):
        if self._rng.random() < 0.5:
            self._dumps.append(RdfFile(self._draw_broker().download(), self._model.asserted))
            return
        sequence, asserted = self._rng.choice(list(self._asserted_by_sequence.items()))
        path = self._name_path("restored.nq")
        _run_command("journal", "export", self._data, path, "--at", sequence)
        self._dumps.append(RdfFile(path.read_text(), asserted))

    @step(4)
    def upload_dump(self):
        dump = self._draw_dump()
        write = build_dataset_write(self._rng.choice(["PUT", "POST"]), dump.text, dump.asserted)
        self._send(self._draw_broker(), self._draw_client(), write)

    @step(5)
    def load(self):
        """Run `triplewire load` against a running broker, in one request or in many."""
        if self._validation.refuses:  # the model does not know where the command splits a file
            return
        file = self._draw_file()
        options = ["--url", self._url(self._draw_broker()), "--token", OPERATOR.name]
        if self._rng.random() < 0.6:
            options += ["--batch-bytes", self._rng.choice([300, 1500])]
            # A trigger could run for a solution before its alarm or its mark has arrived.
            lines = file.text.splitlines(keepends=True)
            lines = [line for line in lines if expand(ALARM_IN) not in line and expand(HANDLED) not in line]
            quads = {quad for quad in file.asserted if quad[1] != ALARM_IN and quad[3] != HANDLED}
            file = RdfFile("".join(lines), quads, file.suffix)
        self._load([file], *options)
        if file.asserted:
            for feature in self._model.features:
                feature.record_load(self._model)

    # --- reloads ----------------------------------------------------------------------------------------------------

    @step(6)
    def reload(self):
        """Change some features in place. The subscriptions continue, and the model is the same as after a restart."""
        rng = self._rng
        self._outrun_histories()
        self._model.settle()
        self._leader.call("settle", self._model.now_s, self._model.clock_error_s)
        had_retention = self._retention.is_enabled
        self._edit_features(*self._model.features)
        if self._retention.is_enabled != had_retention:
            self._retention.restart()
        self._histories.max_age = rng.choice([self._histories.max_age, "", "P36500D"])
        self._reload_brokers()

    def _reload_brokers(self):
        history_settings = {"history": self._histories.build_settings()}
        self._leader_settings |= self._build_feature_settings(self._model.features) | history_settings
        for broker, settings in ((self._leader, self._leader_settings), (self._follower, self._follower_settings)):
            if broker.port:
                report = broker.call("reload", settings | history_settings, True)
                print("reloaded", self._name(broker), report)
                assert (report["result"], report["needs_restart"]) == ("applied", [])
        self._was_reload_refused = False
        self._model.apply(Change())

    @step(2)
    def rename_copy(self):
        """Rename an inferred property in its rule and in a history, with one reload or start."""
        if self._backups or not self._inference.is_enabled or not self._model.view.pairs(":temperature"):
            return  # a backup has the earlier name
        if self._rng.random() < 0.5:
            self._inference.copy_property = f":copy{next(self._numbers)}"
            self._reload_brokers()
            return
        self._stop_leader()
        self._inference.copy_property = f":copy{next(self._numbers)}"
        if self._rng.random() < 0.5:
            self._give_up_shapes()
            self._load([self._draw_file()], "--data", self._data)
        self._start_leader(may_change_rules=False)

    @step(3)
    def reload_with_mistake(self):
        """Reload good edits together with one mistake. None of them may take effect."""
        features = list(map(copy.copy, self._model.features))
        self._edit_features(*features)
        mistake = self._rng.choice(MISTAKES)
        settings = self._leader_settings | self._build_feature_settings(features)
        section, settings = mistake(settings, self._directory)
        report = self._leader.call("reload", settings, section != "retention")
        print(mistake.__name__, report)
        assert report["result"] == "refused"
        assert all(section in error for error in report["errors"])
        self._was_reload_refused = True
        self._build_feature_settings(self._model.features)  # a later reload must not find the edited files

    @step(6)
    def rename_property_of_input(self):
        """Change an input and its history with one reload, while posts arrive. The history lasts for this step."""
        if not self._input.is_enabled:
            return
        history_name = f"meter{next(self._numbers)}"
        self._reload_input({history_name: self._input.build_history()})
        with self._input.posting(self._leader, self._model, history_name):
            self._input.property = f":reading{next(self._numbers)}"
            self._reload_input({history_name: self._input.build_history()})
        self._reload_input({})

    def _reload_input(self, more_histories):
        settings = self._leader_settings
        settings["inputs"] = self._input.build_settings()
        report = self._leader.call("reload", settings | {"history": settings["history"] | more_histories}, True)
        assert report["result"] == "applied", report
        self._was_reload_refused = False

    def _edit_features(self, inference, triggers, retention, validation):
        rng = self._rng
        if rng.random() < 0.5:
            inference.is_enabled = rng.random() < 0.7
            inference.graphs = rng.choice(GRAPH_LISTS)
        if rng.random() < 0.5:
            triggers.choose(rng)
        retention.is_enabled = rng.random() < 0.8
        validation.is_enabled = rng.random() < 0.7
        validation.has_queries = rng.random() < 0.7

    def _build_feature_settings(self, features):
        return {
            name: section for feature in features for name, section in feature.build_settings(self._directory).items()
        }

    # --- restarts ---------------------------------------------------------------------------------------------------

    @step(1)
    def restart(self):
        self._stop_leader()
        self._start_leader()

    @step(1.5)
    def start_without_settings(self):
        """Let a broker without rules and histories remove the inferred triples, and start the leader again."""
        if any(quad[3] == INFERRED for quad in self._model.view.quads):
            self._stop_leader()
            open_store(Config(store=StoreConfig(data=str(self._data)))).close()
            self._start_leader()

    @step(8)
    def restart_follower_on_disk(self):
        """Stop or kill the follower, and start it again after the leader has written, restarted or changed its data."""
        if not self._follower.port or "data" not in self._follower_settings["store"]:
            return
        self._rng.choice([self._follower.stop, self._follower.kill])()
        meanwhile = self._rng.choice([self.write, self.restart, self.load_into_directory, self.back_up_or_restore])
        print(f"without the follower: {meanwhile.__name__}")
        meanwhile()
        self.check()
        settings = self._follower_settings | {"history": self._histories.build_settings()}
        self._follower.start(self._name_path("follower.toml"), settings, self._model.now_s)
        self._histories.restart_follower(self._follower)
        self.subscribe()

    @step(1.5)
    def kill_during_write(self):
        """Kill the leader after the record of a write or of one of its consequences, and then retry the write."""
        self._outrun_histories()
        client, write, key = self._draw_client(), draw_write(self._rng, self._model), f"key-{next(self._numbers)}"
        self._histories.sender = client
        self._leader.call("die_after", self._rng.randint(1, 3))
        with contextlib.suppress(OSError, HTTPException):
            self._leader.send(client, write.http, key)
        self._leader.kill()
        print(f"killed during the write of {client.name}: {write.http}")
        with contextlib.suppress(RefusedError):
            self._model.write(client, write, key)
        # With other rules, the result would depend on how many triggers have run before the kill.
        self._start_leader(may_change_rules=False)
        self.check()
        self._send(self._draw_broker(), client, write, key)

    @step(1.5)
    def load_into_directory(self):
        """Run `triplewire load --data`, for the leader's directory or for a new one."""
        files = [self._draw_file() for _ in range(self._rng.randint(1, 2))]
        self._stop_leader()
        if self._rng.random() < 0.3:
            self._switch_directory(frozenset(), {})
        self._give_up_shapes()
        self._load(files, "--data", self._data, *self._rng.choice([[], ["--engine", "memory"]]))
        self._start_leader()

    @step(1.5)
    def back_up_or_restore(self):
        model = self._model
        if not self._backups:
            path = self._name_path("backup")
            if max(self._asserted_by_sequence) > 0:
                self._outrun_histories()
                _run_command("backup", "--without-secrets", "--data", self._data, path)
                self._backups.append((path, model.asserted, dict(model.requests_by_key), self._histories.state))
            return
        path, asserted, requests_by_key, history_state = self._backups.pop()
        self._stop_leader()
        self._switch_directory(asserted, requests_by_key)
        self._histories.state = history_state
        shutil.copytree(path, self._data)
        self._start_leader()

    # --- helpers ----------------------------------------------------------------------------------------------------

    @property
    def _running_brokers(self):
        return [broker for broker in (self._leader, self._follower) if broker.port]

    def _name(self, broker):
        return "the leader" if broker is self._leader else "the follower"

    def _url(self, broker):
        return f"http://127.0.0.1:{broker.port}"

    def _name_path(self, name):
        return self._directory / f"{next(self._numbers)}-{name}"

    def _draw_broker(self):
        return self._rng.choice(self._running_brokers)

    def _draw_client(self):
        return self._rng.choice([OPERATOR, OPERATOR, *CLIENTS])

    def _draw_dump(self):
        """Return an earlier dump, with its lines in a random order."""
        if not self._dumps:
            self.take_dump()
        dump = self._rng.choice(self._dumps)
        lines = sorted(dump.text.splitlines(keepends=True))
        self._rng.shuffle(lines)
        return dump._replace(text="".join(lines))

    def _draw_file(self):
        if self._rng.random() < 0.6:
            return self._draw_dump()
        inferred = sorted(quad for quad in self._model.view.quads - self._model.asserted if quad[3] == DEFAULT)
        quads = draw_quads(self._rng, self._model) + [quad for quad in inferred if is_ground(quad)][:2]
        return RdfFile(PROLOGUE + format_quads(quads), frozenset(quads), ".trig")

    def _send(self, broker, client, write, key=None):
        """Send a write, and check that the broker accepts, repeats or refuses it as the model does."""
        print(f"{client.name} sends to {self._name(broker)} with the key {key}: {write.http}")
        response = broker.send(client, write.http, key)
        self._histories.sender = client
        try:
            expected = "repeated" if self._model.write(client, write, key) else "applied"
        except RefusedError as error:
            (expected,) = error.args
        outcome = "repeated" if response.getheader("Idempotent-Replayed") else "applied"
        assert (outcome if response.status < 300 else response.status) == expected, response.text
        if key is not None:
            self._keyed_writes.append((client, write, key))

    def _load(self, files, *options):
        graph = self._rng.choice([DEFAULT] * 5 + [":loaded"])
        paths = [self._name_path(f"load{file.suffix}") for file in files]
        for file, path in zip(files, paths, strict=True):
            path.write_text(file.text)
            quads = [(s, p, o, g or graph) for s, p, o, g in rename_blank_nodes(file.asserted)]
            self._model.apply(Change(inserted=quads))
        _run_command("load", *options, *(["--graph", expand(graph)] if graph else []), *paths)

    def _give_up_shapes(self):
        """Let the next load or start do without the shapes that have refused updates."""
        if self._data.exists():
            _run_command("unprotect", "shapes", "--data", self._data)

    def _switch_directory(self, asserted, requests_by_key):
        self._data = self._name_path("data")
        self._asserted_by_sequence = {}
        self._histories.state = None
        self._model.apply(Change(self._model.asserted, asserted))
        self._model.requests_by_key = requests_by_key

    def _build_settings(self):
        return {
            "http": {"host": "127.0.0.1", "port": 0, "keep_alive_s": 600.0},
            "websocket": {"host": "127.0.0.1", "port": 0},
            "sparql": {"prefixes": PREFIXES},
            "history": self._histories.build_settings(),
            # On a busy machine, queries must not move to the background, where nothing says when they are done.
            "scheduler": {"reader_isolation": "thread", "evaluation_s": 100.0},
        }

    def _outrun_histories(self):
        """Make updates whose points are usually not in the files yet, because no check has read them."""
        for _ in range(2 if self._histories.is_enabled else 0):
            self._send(self._leader, OPERATOR, build_count_write(next(self._numbers)))

    def _stop_leader(self):
        self._outrun_histories()
        stop = self._rng.choice([self._leader.stop] * 4 + [self._leader.kill])
        print(f"{stop.__name__} the leader")
        stop()

    def _start_leader(self, *, may_change_rules=True):
        rng = self._rng
        has_rules = rng.random() < 0.9
        if may_change_rules:
            self._inference.is_enabled = has_rules
            self._validation.is_enabled = rng.random() < 0.7
            (self._inference.graphs,) = rng.choices(GRAPH_LISTS, [4, 1, 1])
        engine = rng.choice(["memory"] * 6 + ["disk"])
        settings = self._build_settings()
        settings["http"]["port"] = self._port
        settings["inputs"] = self._input.build_settings()
        settings["store"] = {"data": str(self._data), "engine": engine}
        settings["journal"] = {"fsync": "never", "snapshot_bytes": rng.choice([2000, 10**8])}
        if engine == "memory" and rng.random() < 0.05:  # those of the disk engine are not forks, and start slowly
            settings["scheduler"]["reader_isolation"] = "process"
        settings |= self._build_feature_settings(self._model.features)
        print(
            "start the leader with", {name: settings[name] for name in ("store", "journal", "scheduler", "inference")}
        )
        self._leader_settings = settings
        self._was_reload_refused = False
        self._give_up_shapes()
        self._leader.start(self._name_path("leader.toml"), settings, self._model.now_s, self._model.clock_error_s)
        self._model.restart()
        self._has_leader_restarted = self._follower.port is not None


def _run_command(*arguments):
    print("triplewire", *arguments)
    assert cli.run(list(map(str, arguments))) == 0


def _assert_same(rows, expected_rows, subject):
    actual, expected = describe_blank_nodes(rows), describe_blank_nodes(expected_rows)
    assert actual == expected, (
        f"{subject} has too many {sorted(actual - expected)}, and lacks {sorted(expected - actual)}"
    )
