"""A start takes the ranks from their file if that belongs to the dataset, and never gives a wrong result."""

from __future__ import annotations

import errno
import shutil
from io import BytesIO
from random import Random
from unittest import mock

import pytest
from pyoxigraph import DefaultGraph, RdfFormat
from support.automation import PREFIXES, AutomatedBroker
from support.examples import examples, slow_after
from support.rule_programs import RandomProgram, draw_triple
from support.stores import EX

from triplewire.broker.config import Config, build_section
from triplewire.broker.dataset.directory.rank_file import RANK_FILE_PATH
from triplewire.broker.dataset.offline import OfflineRdfLoader
from triplewire.broker.errors import NotEnoughMemory
from triplewire.broker.inference import rank_cache
from triplewire.broker.inference.budget import Budget
from triplewire.broker.inference.rank_frames import RankChange, decode_frames, encode_frames
from triplewire.broker.inference.reasoner import RuleReasoner
from triplewire.broker.inference.rules import load_rules
from triplewire.broker.server.parts.deriver_swap import DeriverSections, DeriverSwap
from triplewire.broker.store.protocol import ignore_before_write

from .test_model import Model, check_some_proofs, draw_update, write_data

RULES = [
    "CONSTRUCT { ?s :feeds ?n } WHERE { ?s a :Source ; :link+ ?n }",
    "CONSTRUCT { ?n :drains ?s } WHERE { ?s a :Sink . ?n :link+ ?s }",
    "CONSTRUCT { ?n a :Dark } WHERE { ?n a :Lamp FILTER NOT EXISTS { ?s :feeds ?n } }",
]
SPARQL = {"prefixes": PREFIXES}
NETWORK = "INSERT DATA { :a a :Source ; :link :b . :b :link :c . :c a :Lamp, :Sink }"


@pytest.fixture
def recompute():
    with mock.patch.object(RuleReasoner, "recompute", autospec=True, side_effect=RuleReasoner.recompute) as spy:
        yield spy


def start(folder, rules=RULES, *, data="data", engine="memory", graphs=(), built_in=()):
    (folder / "rules.rq").write_text("".join(f"{rule}\n" for rule in rules))
    return AutomatedBroker(
        store={"data": str(folder / data), "engine": engine},
        journal={"fsync": "never"},
        inference={"rules": [str(folder / "rules.rq"), *built_in], "graphs": list(graphs)} if rules else {},
    )


def check_network(broker):
    """Check the consequences of `NETWORK`, also after a change that needs the pairs of the paths."""
    assert broker.select("SELECT ?n { :a :feeds ?n }") == ["b", "c"]
    broker.update("DELETE DATA { :a :link :b }")
    assert broker.select("SELECT ?n { { :a :feeds ?n } UNION { ?n :drains :c } }") == ["b"]
    assert broker.select("SELECT ?n { ?n a :Dark }") == ["c"]
    broker.update("INSERT DATA { :a :link :b }")
    assert broker.select("SELECT ?n { ?n :drains :c }") == ["a", "b"]


@pytest.mark.quick_cases(1)
@pytest.mark.parametrize("engine", ["memory", "disk"])
def test_start_after_a_stop_or_a_kill_does_not_infer_again(engine, tmp_path, recompute):
    with start(tmp_path, engine=engine) as broker:
        broker.update(NETWORK)
    with start(tmp_path, engine=engine) as broker:
        check_network(broker)
        broker.update("INSERT DATA { :a :reading 1 }")
        broker.store.write_history_edit("")
        # RocksDB's files change during a copy, so the disk engine has to rebuild them.
        shutil.copytree(tmp_path / "data", tmp_path / "killed", ignore=shutil.ignore_patterns("store"))
    for data in ("data", "killed", "killed"):
        with start(tmp_path, data=data, engine=engine) as broker:
            assert broker.store.derivers.reasoner.health()["triples"] == 4
            check_network(broker)
    assert recompute.call_count == 1


def test_first_deletion_after_a_start_takes_as_many_steps_as_a_later_one(tmp_path):
    def count_steps(broker):
        with mock.patch.object(Budget, "count_steps", autospec=True) as spy:
            broker.update("DELETE DATA { :a a :C }")
        broker.update("INSERT DATA { :a a :C }")
        return sum(call.args[1] for call in spy.call_args_list)

    classes = " . ".join(f":C{number} rdfs:subClassOf :C{number + 1}" for number in range(10))
    with start(tmp_path, ["#"], built_in=["rdfs-plus"]) as broker:
        broker.update(f"INSERT DATA {{ :C rdfs:subClassOf :C0 . {classes} }}")
        broker.update("INSERT DATA { :a a :C, :C0 }")
        count_steps(broker)
        later_count = count_steps(broker)
    with start(tmp_path, ["#"], built_in=["rdfs-plus"]) as broker:
        assert count_steps(broker) <= later_count


def test_rules_in_another_order_do_not_get_the_pairs_of_each_other(tmp_path):
    with start(tmp_path) as broker:
        broker.update(NETWORK)
    with start(tmp_path, RULES[::-1]) as broker:
        check_network(broker)


def test_start_without_rules_deletes_the_file(tmp_path):
    with start(tmp_path):
        assert (tmp_path / "data" / RANK_FILE_PATH).exists()
    with start(tmp_path, []):
        assert not (tmp_path / "data" / RANK_FILE_PATH).exists()


def test_update_succeeds_if_the_file_cannot_be_written_and_maintenance_writes_it_later(
    tmp_path, recompute, monkeypatch
):
    monkeypatch.setattr(rank_cache, "_FIRST_RETRY_S", 0)
    with start(tmp_path) as broker:
        with mock.patch("os.pwrite", side_effect=OSError(errno.ENOSPC, "the disk is full")):
            broker.update(NETWORK)
            broker.store.run_maintenance()
        assert not list((tmp_path / "data").glob(f"{RANK_FILE_PATH}*"))
        assert broker.store.is_maintenance_due()
        broker.store.run_maintenance()
    with start(tmp_path) as broker:
        check_network(broker)
    assert recompute.call_count == 1


def test_start_infers_again_if_loading_the_ranks_fails_halfway(tmp_path, recompute):
    with start(tmp_path) as broker:
        broker.update(NETWORK)
        broker.update("INSERT DATA { :z a :Source ; :link :y }")
        broker.update("DELETE DATA { :z :link :y }")
    failures = [None, None, NotEnoughMemory("no memory")]
    with mock.patch.object(rank_cache, "require_memory", side_effect=failures), start(tmp_path) as broker:
        broker.update("INSERT DATA { :y :link :x }")
        assert not broker.select("SELECT ?n { :z :feeds ?n }")
        check_network(broker)
    assert recompute.call_count == 2


def test_reload_stores_the_ranks_of_the_new_rules(tmp_path, recompute):
    with start(tmp_path, RULES[:1]) as broker:
        broker.update(NETWORK)
        (tmp_path / "rules.rq").write_text("\n".join(RULES))
        config = build_section(Config, {"inference": {"rules": [str(tmp_path / "rules.rq")]}, "sparql": SPARQL})
        rules = load_rules(config.inference.rules, config.sparql, config.limits)
        swap = DeriverSwap(broker.store, config, DeriverSections(rules), ())
        swap.compute()
        with broker.store.store_lock:
            swap.write(ignore_before_write)
    with start(tmp_path) as broker:
        check_network(broker)
    assert recompute.call_count == 2


def test_rewrite_shortens_the_file_and_keeps_the_updates_that_pass_it(tmp_path, recompute, monkeypatch):
    monkeypatch.setattr(rank_cache, "_MIN_WASTED_COST", 1)
    path, updates = tmp_path / "data" / RANK_FILE_PATH, ["INSERT DATA { :a :link :b }"]

    def encode_beside_update(changes):
        if updates:
            broker.update(updates.pop())
        return encode_frames(changes)

    with start(tmp_path) as broker:
        broker.update(NETWORK)
        for _ in range(5):
            check_network(broker)
        broker.update("DELETE DATA { :a :link :b }")
        size = path.stat().st_size
        with mock.patch.object(rank_cache, "encode_frames", encode_beside_update):
            broker.store.run_maintenance()
        assert path.stat().st_size < size / 3
    with start(tmp_path) as broker:
        check_network(broker)
    assert recompute.call_count == 1


def test_frames_keep_any_terms_and_ranks():
    ranks = {(f"<urn:{number}>", f"#{number}", f'"\n\0\ud800é{number}"'): number << 40 for number in range(40_000)}
    changes = list(decode_frames(encode_frames([RankChange("<urn:g>", ranks, ranks.values(), is_reset=True)])))
    assert [change.is_reset for change in changes] == [True] + [False] * (len(changes) - 1)
    assert {fact: rank for each in changes for fact, rank in zip(each.facts, each.ranks, strict=True)} == ranks


def damage(rng, content):
    position = rng.randrange(len(content))
    flipped = content[:position] + bytes([content[position] ^ 1 << rng.randrange(8)]) + content[position + 1 :]
    return rng.choice([flipped, flipped, content[:position], b""])


@pytest.mark.parametrize("seed", slow_after(1, range(examples(60))))
@pytest.mark.hypothesis
def test_inferred_triples_equal_the_stable_model_whatever_happens_between_starts(
    seed, tmp_path, recompute, monkeypatch
):
    rng = Random(seed)
    monkeypatch.setattr(rank_cache, "_MIN_WASTED_COST", rng.choice([1, 10**6]))
    built_in = ["rdfs-plus"] * (seed % 2)
    model = Model([RandomProgram(rng, rng.randint(1, 6))], has_rdfs_plus=bool(built_in))
    rules = [rule.sparql for rule in model.rules]
    settings = {"engine": "disk" if seed % 10 == 7 else "memory", "graphs": [f"{EX}g*"], "built_in": built_in}
    data, is_intact, earlier_files = "data", False, []

    def write_randomly(broker):
        update, model.asserted = draw_update(rng, model.asserted, schema_share=0.2 * len(built_in), may_descend=False)
        broker.update(update)

    for number in range(6):
        recompute.reset_mock()
        path = tmp_path / data / RANK_FILE_PATH
        with start(tmp_path, rules, data=data, **settings) as broker:
            assert not (is_intact and recompute.called and broker.quads)  # the disk engine needs a first record
            for _ in range(rng.randrange(5)):
                earlier_files.append(path.read_bytes())
                write_randomly(broker)
                broker.store.run_maintenance()
                assert broker.quads == model.compute_quads(model.asserted)
            quads = model.compute_quads(model.asserted)
            assert broker.quads == quads
            marker_count = sum("urn:triplewire:inferred" in str(quad.graph_name) for quad in quads)
            assert broker.store.derivers.reasoner.health()["triples"] == marker_count
            check_some_proofs(rng, broker, model, quads)
            if settings["engine"] == "memory" and rng.random() < 0.5:  # a kill
                shutil.copytree(tmp_path / data, tmp_path / f"killed{number}")
                data = f"killed{number}"
        path = tmp_path / data / RANK_FILE_PATH
        event = rng.choice(["nothing"] * 5 + ["damage", "earlier file", "load", "other settings"])
        is_intact = event == "nothing"
        if event == "damage":
            path.write_bytes(damage(rng, path.read_bytes()))
        elif event == "earlier file" and earlier_files:
            path.write_bytes(rng.choice(earlier_files[-3:]))
        elif event == "load":
            triple = draw_triple(rng)
            with OfflineRdfLoader(tmp_path / data) as loader:
                loader.load(BytesIO(write_data([triple], DefaultGraph()).encode()), RdfFormat.N_TRIPLES, EX, None)
            model.asserted[DefaultGraph()] |= {triple}
        elif event == "other settings":
            content = path.read_bytes()
            other = settings | {"graphs": rng.choice([[], settings["graphs"]]), "built_in": []}
            with start(tmp_path, rng.choice([rules[1:], rules[::-1], []]), data=data, **other) as broker:
                for _ in range(rng.randrange(2)):
                    write_randomly(broker)
            path.write_bytes(content)
