"""A history that is prepared during random writes, against one that has recorded them all with the same query."""

from __future__ import annotations

import sqlite3
from contextlib import closing
from dataclasses import replace
from random import Random

import pytest
from support.examples import slow_after

from triplewire.broker.config import Config, HistoryConfig, build_section
from triplewire.broker.history.definition import HistoryDefinition
from triplewire.broker.history.recorder import HistoryRecorder
from triplewire.broker.history.reload.catch_up import RecordSource
from triplewire.broker.history.switch import HistorySwitch
from triplewire.broker.model import Update
from triplewire.broker.server.query_analyzers import choose_query_analyzer
from triplewire.broker.server.stores import open_store

PATTERNS = [
    "?s :q ?v",
    "?s :p ?x . ?x :q ?v",
    "?s :q ?x FILTER NOT EXISTS { :n0 :p ?s } BIND(SHA1(STR(?x)) AS ?v)",
    "?s :p ?x ; :at ?t . ?x :q ?v",
]


class Site:
    """A store with histories, whose switches take their steps on the test's thread, with writes between them."""

    def __init__(self, directory, seed):
        self._rng = Random(seed)
        settings = {"store": {"data": str(directory)}, "sparql": {"prefixes": {"": "urn:"}}}
        self._config = build_section(Config, settings | {"journal": {"fsync": "never"}})
        self._store = open_store(self._config)
        self._recorder = HistoryRecorder(self._config.store, self._store)
        self._year = 1000

    def write(self, count=1):
        for _ in range(count):
            self._year += 1
            subject, other = (f":n{self._rng.randrange(4)}" for _ in range(2))
            time = f'"{self._year}-01-01T00:00:00Z"^^<http://www.w3.org/2001/XMLSchema#dateTime>'
            predicate, value = self._rng.choice([(":p", other), (":q", self._year), (":at", time)])
            inserted = f"{subject} {predicate} {value}" if self._rng.random() < 0.85 else ""
            with self._store.store_lock:
                text = f"DELETE WHERE {{ {subject} {predicate} ?old }} ; INSERT DATA {{ {inserted} }}"
                self._store.apply_update(Update(text))

    def switch(self, *, write_count=1, is_refused=False, **patterns):
        def write():
            self.write(write_count)

        sections = {
            name: HistoryConfig(query=f"SELECT * {{ {pattern} }}", key=("s",), value="v", time="t" * ("?t" in pattern))
            for name, pattern in patterns.items()
        }
        config = replace(self._config, history=sections)
        definitions = {name: HistoryDefinition(name, config, choose_query_analyzer(config)) for name in sections}
        with closing(HistorySwitch(self._recorder, self._store, definitions)) as switch:
            for name in switch.list_unprepared():
                switch.open_file(name)
                source = RecordSource.from_own_journal(self._store.dataset.persistent_storage.journal)
                preparation = switch.start_preparation(definitions[name], source)
                write()
                if preparation.replay_records(write):
                    preparation.take_snapshot(lambda: None)
                    write()
                    preparation.scan_rows(write)
                if preparation.file.position is None:
                    preparation.write_early(write)
                self.write(5 * write_count)
            switch.announce()
            switch.commit()
            if is_refused:
                switch.undo()
            else:
                switch.adopt(())

    def close(self):
        self._recorder.close()
        self._store.close()

    def read(self, name):
        """Return a closed file's points with their times in milliseconds, its row counts, and its missing periods."""
        queries = (
            "SELECT key, time / 1000, type, number, text FROM points JOIN series ON id = series ORDER BY key, time",
            "SELECT key, row_count FROM series WHERE row_count ORDER BY key",
            "SELECT * FROM missing",
        )
        with closing(sqlite3.connect(self._recorder.locate_file(name))) as connection:
            return [connection.execute(query).fetchall() for query in queries]


@pytest.mark.slow
@pytest.mark.parametrize("seed", [*range(4), *(pytest.param(seed, marks=pytest.mark.slow) for seed in range(4, 40))])
@pytest.mark.parametrize("mishap", ["removed", "misspelled", "misspelled twice", "refused"])
def test_history_has_every_point_after_a_mishap(tmp_path, seed, mishap):
    pattern = PATTERNS[seed % len(PATTERNS)]
    with closing(Site(tmp_path, seed)) as site:
        site.switch(steady=pattern, tested=pattern, write_count=0)
        site.write(25)
        if mishap == "removed":
            site.switch(steady=pattern)
        elif mishap == "refused":
            site.switch(steady=pattern, tested="?s :p ?v", new=pattern, is_refused=True)
        else:
            for typo in [":qq", ":qqq"][: len(mishap.split())]:
                site.switch(steady=pattern, tested=pattern.replace(":q", typo))
        site.write(15)
        site.switch(steady=pattern, tested=pattern)
        site.write(15)
    assert site.read("steady")[0]
    assert site.read("tested") == site.read("steady")
    assert not list(tmp_path.glob("history/new*"))


@pytest.mark.parametrize("seed", slow_after(1, range(3)))
def test_new_and_changed_histories_have_the_values_of_the_moment_of_the_switch(tmp_path, seed):
    pattern = PATTERNS[seed]
    with closing(Site(tmp_path, seed)) as site:
        site.switch(steady=pattern, changed="?s :at ?v")
        site.write(25)
        site.switch(steady=pattern, changed=pattern, new=pattern, write_count=3)

    def read_present(name):
        points, row_counts, _ = site.read(name)
        values = {key: (number, text) for key, _, _, number, text in points}
        return {key: value for key, value in values.items() if value != (None, None)}, row_counts

    assert read_present("changed") == read_present("new") == read_present("steady")
