"""Random imports, corrections, interruptions, undos, edits by hand, moves and restores agree with a plain model.

The model is a list of the rows that have been stated, in their order. An undo removes an import's rows from that list.
The last row of an observation gives its value.
"""

import logging
from collections import defaultdict
from contextlib import ExitStack
from dataclasses import dataclass, replace
from pathlib import Path
from random import Random
from typing import NamedTuple

import httpx
import pytest
from pyoxigraph import DefaultGraph, RdfFormat, Store
from support.import_site import HISTORY, MAPPING, RML_MAPPING, TARGETS, Site
from support.running import RunningBroker

from triplewire.clients import HistoryEditor, SparqlClient, cli
from triplewire.clients.historic.loading import backfill

pytestmark = pytest.mark.usefixtures("consenting_user")

log = logging.getLogger(__name__)

PREFIXES = "PREFIX sosa: <http://www.w3.org/ns/sosa/> PREFIX qudt: <http://qudt.org/schema/qudt/> "
PLACES = tuple((room, hour) for room in ("hall", "lab") for hour in range(3))
FLAG = "<http://example.org/flag>"
TYPE = "[a, sosa:Observation]"
FLAGS = """
[[description]]
thing = { template = "observation/{room}/t/{time}" }
source = { path = "flags.csv", name = "flags" }
properties = { flag = "flag" }
"""
MAPPINGS = {
    "fahrenheit.toml": (MAPPING.format(zone="UTC", unit=', unit = "°F"'), "DEG_F"),
    "flagged.toml": (MAPPING.format(zone="UTC", unit=', unit = "°C"') + FLAGS, "DEG_C"),
    "plain.toml": (MAPPING.format(zone="UTC", unit=""), None),
    "rml.yml": (RML_MAPPING.replace(TYPE, f"{TYPE}\n      - [sosa:hasSimpleResult, $(t), xsd:double]"), "DEG_C"),
}
GRAPHS = {"dataset": "", "graph": "GRAPH <urn:g>"}


class Key(NamedTuple):
    """An observation or a point. Those of RML have other IRIs than those of short mappings."""

    target: str
    is_rml: bool
    room: str
    hour: int


class Row(NamedTuple):
    """A statement of a source, or an edit by hand if `source` is None. A deletion has no value."""

    source: str | None
    key: Key
    value: int | None
    unit: str | None = None


@dataclass
class Source:
    target: str
    mapping: str
    url: str
    values: dict[Key, int]


def format_time(hour):
    return f"2024-07-01T{hour:02}:00:00Z"


def format_quads(quads):
    return " ".join(
        f"{quad.triple} ." if quad.graph_name == DefaultGraph() else f"GRAPH {quad.graph_name} {{ {quad.triple} }}"
        for quad in quads
    )


def write_rows(name, column, cells):
    rows = "".join(f"{room},{format_time(hour)},{cell}\n" for (room, hour), cell in cells)
    Path(name).write_text(f"room,time,{column}\n{rows}")


class ImportModel:
    """A user who takes random steps, and the rows that those have given the graphs and the history."""

    def __init__(self, site, other_url, targets, mappings, rng):
        self.site = site
        self.other_url = other_url
        self.targets = targets
        self.mappings = mappings
        self.rng = rng
        self.rows = []
        self.sources = {}  # by path
        self.ids = {}  # of the sources that are in the log
        self.lost_ids = {}  # of those that a restore has removed from the dataset
        self.unfinished = set()
        self.copies = set()
        self.move_count = 0

    def write_source(self, url, targets=()):
        path = f"source{len(self.sources)}.csv"
        names = [path]
        target = self.rng.choice(targets or self.targets)
        mapping = self.rng.choice(["plain.toml"] if target == "history" else self.mappings)
        if mapping != "rml.yml" and self.rng.random() < 0.4:
            Path(path).mkdir()
            names = [f"{path}/1.csv", f"{path}/2.csv"]
        values = {}
        for name in names:
            file = {place: self.rng.choice([1, 2, 3]) for place in self.rng.sample(PLACES, 4 // len(names))}
            write_rows(name, "t", file.items())
            values |= {Key(target, mapping == "rml.yml", *place): value for place, value in file.items()}
        self.sources[path] = Source(target, mapping, url, values)
        return path

    def build_command(self, path):
        source = self.sources[path]
        argument = f"a.csv={path}" if source.mapping == "flagged.toml" else path
        options = [*TARGETS[source.target], *(() if source.target == "history" else ("--chunk-min=9", "--chunk-max=9"))]
        return ["import", argument, "--mapping", source.mapping, "--no-spark", "--url", source.url, *options]

    def import_new_source(self):
        self.run_import(self.write_source(self.rng.choice([self.site.url, self.site.url + "/sparql"])))

    def import_into_another_broker(self):
        path = self.write_source(self.other_url)
        log.info("import %s into another broker", path)
        assert cli.run(self.build_command(path)) == 0
        self.sources[path] = None

    def move(self):
        """Give the datasets other IDs, which is all that a client can notice of a move."""
        log.info("move")
        self.move_count += 1

    def restore_backup(self):
        """Make a backup, run a new or an earlier import, and restore the backup. The log still has that run."""
        backup, rows, unfinished = self.export_readings(), list(self.rows), set(self.unfinished)
        paths = [path for path in self.list_repeatable_paths() if path in self.ids]
        paths = [path for path in paths if self.sources[path].target in GRAPHS]
        is_new = not paths or self.rng.random() < 0.5
        if is_new:
            paths = [self.write_source(self.site.url, [target for target in self.targets if target in GRAPHS])]
        path = self.rng.choice(paths)
        self.run_import(path)
        self.finish(path)
        quads = self.export_readings()
        for operation, changed in ("DELETE", quads - backup), ("INSERT", backup - quads):
            self.site.client.update(f"{operation} DATA {{ {format_quads(changed)} }}")
        self.move()
        if quads != backup:
            log.info("the restore has removed %s", path)
            self.rows, self.unfinished = rows, unfinished
            if is_new:
                self.lost_ids[path] = self.ids.pop(path)
            else:  # The manual says to repeat a run that a restore has lost.
                self.run_import(path)
                self.finish(path)

    def repeat_import(self):
        """Resume an import, or run one again that has finished or has been undone."""
        if paths := self.list_repeatable_paths() + 3 * sorted(self.unfinished):
            self.run_import(self.rng.choice(paths))

    def list_repeatable_paths(self):
        return [path for path, source in self.sources.items() if source and not self.revives_shared_row(path)]

    def revives_shared_row(self, path):
        """Return whether a repetition would revive a row that others have stated too, which its undo would keep."""
        shared_keys = {row.key for row in self.rows if row.source != path and row.value is not None}
        keys = set()
        for row in self.rows:
            if row.source == path:
                keys.add(row.key)
            elif row.value is None and row.key in keys & shared_keys:
                return True
        return False

    def run_import(self, path):
        source = self.sources[path]
        is_history = source.target == "history"
        client_class, method = (HistoryEditor, "upload") if is_history else (SparqlClient, "update")
        send, sent = getattr(client_class, method), []
        limit = None
        if self.rng.random() < 0.35:
            limit = 1 if is_history else self.rng.randint(1, 7)

        def send_or_stop(client, body):
            if len(sent) == limit:
                raise KeyboardInterrupt
            sent.append(body)
            return send(client, body)

        known_ids = self.site.list_ids()
        with pytest.MonkeyPatch.context() as patch:
            patch.setattr(backfill, "POINTS_PER_CHUNK", 2)
            patch.setattr(client_class, method, send_or_stop)
            status = cli.run(self.build_command(path))
        assert status in (0, cli.EXIT_INTERRUPTED)
        log.info("import %s, status %s after %s requests: %s", path, status, len(sent), source)
        if path in self.lost_ids:
            self.ids[path] = self.lost_ids.pop(path)
        elif path not in self.ids:
            (self.ids[path],) = set(self.site.list_ids()) - set(known_ids)
        values = sorted(source.values.items())
        if is_history:  # A run states only the points that it sends.
            lines = b"\n".join(sent).decode().splitlines()
            values = [
                (key, value)
                for key, value in values
                if any(key.room in line and format_time(key.hour) in line for line in lines)
            ]
        self.rows += [Row(path, key, value, MAPPINGS[source.mapping][1]) for key, value in values]
        (self.unfinished.add if status else self.unfinished.discard)(path)

    def undo(self):
        if self.ids:
            path = self.rng.choice(list(self.ids))
            log.info("undo %s", path)
            id_ = self.ids.pop(path)
            if self.site.run("undo", id_) != 0:  # An import that has stored no observation has left no trace in a copy.
                assert self.move_count
                assert path in self.unfinished
                self.lost_ids[path] = id_
            self.unfinished.discard(path)
            self.rows = [row for row in self.rows if row.source != path]

    def finish(self, path):
        while path in self.unfinished:
            self.run_import(path)

    def choose_key(self, targets):
        """Return a key that has a value and no unfinished import, and the pattern that matches its observation."""
        keys = sorted(key for key in self.compute_results().keys() - self.unfinished_keys if key.target in targets)
        if not keys:
            return None, ""
        key = self.rng.choice(keys)
        sensor = f"<http://example.org/{'rml' if key.is_rml else 'sensor'}/{key.room}>"
        time = f'"{format_time(key.hour)}"^^<http://www.w3.org/2001/XMLSchema#dateTime>'
        return key, f"?o sosa:madeBySensor {sensor} ; sosa:resultTime {time}"

    def replace_value(self):
        key, observation = self.choose_key(TARGETS)
        if key is None:
            return
        value = self.rng.randrange(10, 10**6)
        if key.target == "history":
            reading = f"{observation.replace('?o', '[]')} ; sosa:hasSimpleResult {value}e0"
            update = f"DROP SILENT GRAPH <urn:live> ; INSERT DATA {{ GRAPH <urn:live> {{ {reading} }} }}"
        else:
            graph = GRAPHS[key.target]
            quantity = "" if key.is_rml else ". ?r ?p ?x"  # Several observations share a quantity of RML.
            old = f"?o sosa:hasSimpleResult ?old ; sosa:hasResult ?r {quantity}"
            update = (
                f"DELETE {{ {graph and graph + '{'} {old} {graph and '}'} }} "
                f"INSERT {{ {graph and graph + '{'} ?o sosa:hasSimpleResult {value}e0 {graph and '}'} }} "
                f"WHERE {{ {graph} {{ {observation} OPTIONAL {{ ?o sosa:hasSimpleResult ?old }} "
                "OPTIONAL { ?o sosa:hasResult ?r . ?r ?p ?x } } }"
            )
        log.info("value %s by hand at %s", value, key)
        self.site.client.update(PREFIXES + update)
        self.rows.append(Row(None, key, value))

    def delete_observation(self):
        """Delete an outlier as people do, who leave its quantity behind."""
        key, observation = self.choose_key(GRAPHS)
        if key is not None:
            graph = GRAPHS[key.target]
            log.info("deletion by hand at %s", key)
            self.site.client.update(
                f"{PREFIXES} DELETE {{ {graph and graph + '{'} ?o ?p ?x {graph and '}'} }} "
                f"WHERE {{ {graph} {{ {observation} ; ?p ?x FILTER(?p != {FLAG}) }} }}"
            )
            self.rows.append(Row(None, key, None))

    def copy_values(self):
        log.info("copy by hand")
        pattern = f"?o {self.rng.choice(['sosa:hasSimpleResult', 'qudt:numericValue', '?p'])} ?v"
        self.site.client.update(f"{PREFIXES} INSERT {{ GRAPH <urn:copies> {{ {pattern} }} }} WHERE {{ {pattern} }}")
        self.copies = self.select_copies(self.export_dataset())

    @property
    def unfinished_keys(self):
        sources = [self.sources[path] for path in self.unfinished]
        return {key for source in sources if source.target != "history" for key in source.values}

    def compute_results(self):
        """Return each observation's value and unit."""
        results = {}
        for _, key, value, unit in self.rows:
            results[key] = (value, unit)
        return {key: result for key, result in results.items() if result[0] is not None}

    def export_dataset(self):
        store = Store()
        store.load(httpx.get(f"{self.site.url}/rdf-graph-store?export").content, RdfFormat.N_QUADS)
        return store

    def export_readings(self):
        return {quad for quad in self.export_dataset() if str(quad.graph_name) in ("DEFAULT", "<urn:g>")}

    def select_copies(self, store):
        return {quad for quad in store if str(quad.graph_name) == "<urn:copies>"}

    def read_results(self, store):
        """Return the set of results of each key, in which a quantity and a simple result must agree."""
        results = defaultdict(set)
        for row in self.site.client.points("readings"):
            key = Key("history", False, row["key"].rpartition("/")[2], row["time"].hour)
            results[key].add((row["value"], None))
        for target, graph in GRAPHS.items():
            rows = store.query(f"""{PREFIXES} SELECT ?sensor ?time ?value ?number ?unit {{ {graph} {{
                ?o a sosa:Observation ; sosa:madeBySensor ?sensor ; sosa:resultTime ?time
                OPTIONAL {{ ?o sosa:hasSimpleResult ?value }}
                OPTIONAL {{ ?o sosa:hasResult ?r OPTIONAL {{ ?r qudt:numericValue ?number ; qudt:unit ?unit }} }}
            }} }}""")
            for sensor, time, value, number, unit in rows:
                *_, kind, room = sensor.value.split("/")
                key = Key(target, kind == "rml", room, int(time.value[11:13]))
                for term in filter(None, (value, number)) if value or number else [None]:
                    results[key].add((term and float(term.value), unit and unit.value.rpartition("/")[2]))
        return results

    def check(self):
        store = self.export_dataset()
        results = self.read_results(store)
        expected = {key: {result} for key, result in self.compute_results().items()}
        for key in self.unfinished_keys:
            del expected[key]
            values = {value for value, _ in results.pop(key, ())} - {None}
            assert len(values) <= 1
            assert values <= {row.value for row in self.rows if row.key == key}
        assert results == expected
        for graph in () if self.unfinished else GRAPHS.values():
            orphan = "?o sosa:hasResult|sosa:hasSimpleResult ?r FILTER NOT EXISTS { ?o a sosa:Observation }"
            assert not store.query(f"{PREFIXES} ASK {{ {graph} {{ {orphan} }} }}")
        assert self.select_copies(store) == self.copies
        for path in self.ids.keys() - self.unfinished:
            source = self.sources[path]
            if source.mapping == "flagged.toml":
                assert len(list(store.query(f"SELECT * {{ {GRAPHS[source.target]} {{ ?o {FLAG} ?f }} }}"))) == 12


@pytest.fixture(scope="module")
def broker_urls(tmp_path_factory, site_broker):
    """The address of a broker without a union, and of one with a union."""
    folder = tmp_path_factory.mktemp("union")
    (folder / "broker.toml").write_text(f"{HISTORY}[sparql]\nunion_default_graph = true")
    broker = RunningBroker.start(f"--config={folder}/broker.toml", f"--data={folder}/data", memory=False)
    yield site_broker.http, broker.http
    broker.kill()


@pytest.mark.slow
@pytest.mark.timeout(600)
@pytest.mark.parametrize("seed", range(36))
def test_imports_stops_undos_and_edits_by_hand_equal_the_model(site, broker_urls, monkeypatch, seed):
    for name, (text, _) in MAPPINGS.items():
        Path(name).write_text(text, encoding="utf-8")
    write_rows("flags.csv", "flag", [(place, flag) for place in PLACES for flag in ("late", "odd")])
    targets, mappings = [
        (["dataset", "dataset", "graph"], ["fahrenheit.toml", "flagged.toml", "plain.toml"]),
        (["dataset", "dataset", "graph"], ["rml.yml"]),
        (["history", "history", "history", "graph"], list(MAPPINGS)),
    ][seed % 3]
    rng = Random(seed)
    with ExitStack() as stack:
        sites = [Site(url, stack.enter_context(SparqlClient(url)), site.capsys) for url in broker_urls]
        for each in sites:
            each.clear()
        model = ImportModel(sites[seed % 2], sites[1 - seed % 2].url, targets, mappings, rng)
        read_facts = SparqlClient.dataset_facts

        def read_facts_of_copy(client):
            facts = read_facts(client)
            return replace(facts, id=f"{facts.id}-{model.move_count}")

        monkeypatch.setattr(SparqlClient, "dataset_facts", read_facts_of_copy)
        steps = [model.import_new_source, model.repeat_import, model.undo] * 2
        steps += [model.replace_value, model.delete_observation, model.copy_values, model.import_into_another_broker]
        steps += [model.move, model.restore_backup]
        for step in [model.import_new_source] * 2 + rng.choices(steps, k=20):
            step()
            model.check()
        for path in sorted(model.unfinished):
            model.finish(path)
            model.check()
        while model.ids:
            model.undo()
            model.check()
