"""A start recomputes the inferred triples unless they are known to agree with the rules."""

from __future__ import annotations

import shutil
from io import BytesIO
from random import Random
from unittest import mock

import pytest
from pyoxigraph import RdfFormat, Store
from support.automation import PREFIXES, RDFS_PLUS, AutomatedBroker, compute_naive_closure, random_triple
from support.examples import examples
from support.stores import EX

from triplewire.broker.config import JournalConfig, StoreConfig
from triplewire.broker.dataset.directory.rank_file import RANK_FILE_PATH
from triplewire.broker.dataset.offline import OfflineRdfLoader
from triplewire.broker.dataset.opening import open_dataset
from triplewire.broker.inference.reasoner import RuleReasoner
from triplewire.broker.journal.backup import back_up
from triplewire.broker.model import QuadDelta
from triplewire.broker.model.derived_graphs import INFERRED_GRAPH

INVERSE_RULE = "CONSTRUCT { ?o :q ?s } WHERE { ?s :p ?o }\n"
SCHEMA = "INSERT DATA { :C rdfs:subClassOf :D . :a a :C }"


@pytest.fixture(params=["memory", "disk"])
def engine(request):
    return request.param


@pytest.fixture
def recompute():
    with mock.patch.object(RuleReasoner, "recompute", autospec=True, side_effect=RuleReasoner.recompute) as spy:
        yield spy


def start(directory, engine, rules=("rdfs-plus",)):
    return AutomatedBroker(store={"data": str(directory), "engine": engine}, inference={"rules": list(rules)})


@pytest.mark.slow
@pytest.mark.parametrize("seed", range(examples(3)))
@pytest.mark.hypothesis
def test_each_start_gives_the_naive_closure_and_the_exact_counts(seed, engine, tmp_path):
    rng, asserted, directory, rules = Random(seed), Store(), tmp_path / "data", RDFS_PLUS
    for number in range(12):
        rules = rng.choice([rules] * 4 + [RDFS_PLUS, INVERSE_RULE, ""])
        (tmp_path / "rules.rq").write_text(rules)
        current_engine = rng.choice([engine] * 5 + ["memory", "disk"])
        with start(directory, current_engine, [str(tmp_path / "rules.rq")] if rules else []) as broker:
            assert broker.quads == compute_naive_closure(asserted, rules)
            assert broker.store.dataset.health()["dataset"]["quads"] == len(broker.quads)
            if rules:
                inferred_count = sum(quad.graph_name == INFERRED_GRAPH for quad in broker.quads)
                assert broker.store.derivers.reasoner.health()["triples"] == inferred_count
            for verb in ("INSERT", "INSERT", "DELETE", "INSERT"):
                update = f"{verb} DATA {{ {random_triple(rng)} }}"
                broker.update(update)
                asserted.update(update, prefixes=PREFIXES)
            if is_killed := current_engine == "memory" and rng.random() < 0.5:
                shutil.copytree(directory, tmp_path / f"killed{number}")
        if is_killed:
            directory = tmp_path / f"killed{number}"
        if rng.random() < 0.5:  # only the stamp is left, as after a power loss
            (directory / RANK_FILE_PATH).unlink(missing_ok=True)
        if rng.random() < 0.3:
            triple = f"<{EX}s{number}> <{EX}p> <{EX}a> .".encode()
            asserted.load(triple, RdfFormat.N_TRIPLES)
            with OfflineRdfLoader(directory) as loader:
                loader.load(BytesIO(triple), RdfFormat.N_TRIPLES, EX, None)


@pytest.mark.slow
def test_only_the_first_start_with_the_same_rules_recomputes(engine, tmp_path, recompute):
    for _ in range(3):
        (tmp_path / RANK_FILE_PATH).unlink(missing_ok=True)
        with start(tmp_path, engine) as broker:
            broker.update(SCHEMA)
            assert broker.select("SELECT ?s { ?s a :D }") == ["a"]
    assert recompute.call_count == 1


@pytest.mark.slow
def test_start_after_a_stop_does_not_count_the_inferred_triples(engine, tmp_path):
    with start(tmp_path, engine) as broker:
        broker.update(SCHEMA)

    with mock.patch.object(RuleReasoner, "_count_inferred_triples") as count, start(tmp_path, engine) as broker:
        assert broker.store.derivers.reasoner.health()["triples"] == 1
    count.assert_not_called()


@pytest.mark.slow
def test_start_recomputes_after_a_writer_that_knows_nothing_of_the_stamp(engine, tmp_path):
    with start(tmp_path, engine) as broker:
        broker.update(SCHEMA)
        schema = frozenset(quad for quad in broker.quads if quad.subject.value == f"{EX}C")
    dataset = open_dataset(StoreConfig(data=str(tmp_path), engine=engine), JournalConfig())
    dataset.write_delta(QuadDelta(frozenset(), schema))
    dataset.close()
    with start(tmp_path, engine) as broker:
        assert not broker.select("SELECT ?s { ?s a :D }")


def test_start_recomputes_after_a_backup_has_replaced_the_journal(tmp_path):
    with start(tmp_path / "other", "memory", []) as broker:
        broker.update(SCHEMA)
    back_up(tmp_path / "other", tmp_path / "backup")
    with start(tmp_path / "data", "memory"):
        pass
    shutil.rmtree(tmp_path / "data" / "journal")
    shutil.copytree(tmp_path / "backup", tmp_path / "data", dirs_exist_ok=True)
    with start(tmp_path / "data", "memory") as broker:
        assert broker.select("SELECT ?s { ?s a :D }") == ["a"]


def test_start_recomputes_if_the_journal_has_lost_the_last_recomputation(tmp_path):
    with start(tmp_path, "memory", []) as broker:
        broker.update(SCHEMA)
    segments = {path: path.read_bytes() for path in tmp_path.glob("journal/*.twj")}
    with start(tmp_path, "memory"):
        pass
    for path in tmp_path.glob("journal/*.twj"):
        path.unlink()
    for path, content in segments.items():
        path.write_bytes(content)
    with start(tmp_path, "memory") as broker:
        assert broker.select("SELECT ?s { ?s a :D }") == ["a"]


@pytest.mark.quick_cases(1)
def test_triples_of_a_property_without_a_name_are_found_again(engine, tmp_path):
    with start(tmp_path, engine) as broker:
        broker.update("INSERT DATA { :p rdfs:subPropertyOf [ owl:inverseOf :q ] . :a :p :b }")
    for _ in range(2):
        with start(tmp_path, engine) as broker:
            broker.update("INSERT { ?x rdfs:domain :C } WHERE { ?x owl:inverseOf :q }")
            assert broker.select("SELECT ?s { ?s a :C }") == ["a"]
            broker.update("DELETE WHERE { ?x rdfs:domain :C }")
