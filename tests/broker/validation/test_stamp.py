"""A start validates everything unless the reports are known to agree with the shapes."""

from __future__ import annotations

import shutil
from io import BytesIO
from random import Random
from unittest import mock

import pytest
from pyoxigraph import RdfFormat
from support.automation import AutomatedBroker
from support.examples import examples
from support.validation import PREFIXES, PROLOGUE, SENSOR_SHAPE, ValidatingBroker

from triplewire.broker.config import Config
from triplewire.broker.dataset.directory.protection_file import Protection, write_protections
from triplewire.broker.dataset.offline import OfflineRdfLoader
from triplewire.broker.journal.backup import back_up
from triplewire.broker.model.derived_graphs import PENDING
from triplewire.broker.server.parts.deriver_swap import DeriverSections, DeriverSwap
from triplewire.broker.store.protocol import ignore_before_write
from triplewire.broker.validation.validator import ShapeValidator

OTHER_SHAPE = ":Shape sh:targetClass :Sensor ; sh:property [ sh:path :in ; sh:maxCount 1 ] ."
QUERY_SHAPE = ':Shape sh:targetClass :Sensor ; sh:sparql [ sh:select "SELECT $this { $this a ?class }" ] .'


@pytest.fixture(params=["memory", "disk"])
def engine(request):
    return request.param


@pytest.fixture
def revalidate():
    with mock.patch.object(ShapeValidator, "revalidate", autospec=True, side_effect=ShapeValidator.revalidate) as spy:
        yield spy


def start(folder, engine="memory", shapes=SENSOR_SHAPE, data="data", rules=(), **validation):
    sections = {"store": {"data": str(folder / data), "engine": engine}, "inference": {"rules": list(rules)}}
    if not shapes:
        return AutomatedBroker(sparql={"prefixes": PREFIXES}, **sections)
    return ValidatingBroker(folder, shapes, validation, **sections)


def draw_triple(random):
    sensor, room = f":s{random.randrange(4)}", f":r{random.randrange(2)}"
    return random.choice(
        [f"{sensor} a :Sensor", f"{sensor} a :Probe", f"{sensor} :in {room}", f"{room} a :Room", ":in rdfs:range :Room"]
    )


@pytest.mark.slow
@pytest.mark.parametrize("seed", range(examples(4)))
@pytest.mark.hypothesis
def test_each_start_has_the_reports_of_a_new_validation(seed, engine, tmp_path):
    random = Random(seed)
    settings = {"shapes": SENSOR_SHAPE, "rules": [], "graphs": ["default"]}
    choices = {"shapes": [SENSOR_SHAPE, OTHER_SHAPE, ""], "rules": [[], ["rdfs-plus"]], "graphs": [["default"], ["*"]]}
    data = "data"
    for number in range(20):
        if random.random() < 0.5:
            name = random.choice(list(choices))
            settings[name] = random.choice(choices[name])
        with start(tmp_path, engine, data=data, **settings) as broker:
            if validator := broker.store.derivers.validator:
                health = broker.health
                assert not validator.recompute()
                assert health | {"busy_s": 0} == broker.health | {"busy_s": 0}
            for verb in ("INSERT", "DELETE", "INSERT"):
                broker.update(f"{verb} DATA {{ {random.choice(['%s', 'GRAPH :g { %s }']) % draw_triple(random)} }}")
            if engine == "memory" and random.random() < 0.4:  # the copy is what a kill leaves
                data = shutil.copytree(tmp_path / data, tmp_path / f"killed{number}").name
        if random.random() < 0.2:
            write_protections(tmp_path / data, {Protection.SHAPES: False})  # as a broker without `refuse` records it
            with OfflineRdfLoader(tmp_path / data) as loader:
                loader.load(BytesIO(f"{PROLOGUE} :new{number} a :Sensor .".encode()), RdfFormat.TURTLE, "urn:b", None)


@pytest.mark.parametrize("rules", [[], ["rdfs-plus"]])
@pytest.mark.quick_cases(1)
def test_only_the_first_start_with_the_same_shapes_validates(engine, rules, tmp_path, revalidate):
    for number in range(3):
        with start(tmp_path, engine, rules=rules) as broker:
            assert broker.health["results"] == number
            broker.update(f"INSERT DATA {{ :s{number} a :Sensor }}")
    assert revalidate.call_count == 1


def test_start_after_a_kill_does_not_validate(tmp_path, revalidate):
    with start(tmp_path) as broker:
        broker.update("INSERT DATA { :s a :Sensor }")
        shutil.copytree(tmp_path / "data", tmp_path / "killed")
    with start(tmp_path, data="killed") as broker:
        assert (broker.list_results(), revalidate.call_count) == (["s MinCount"], 1)


def test_start_validates_what_new_rules_infer(tmp_path):
    with start(tmp_path) as broker:
        broker.update("INSERT DATA { :Probe rdfs:subClassOf :Sensor . :on rdfs:domain :Sensor . :s :on 1 }")
    with start(tmp_path, rules=["rdfs-plus"]) as broker:
        assert broker.list_results() == ["s MinCount"]


def test_start_validates_after_a_reload_has_turned_the_shapes_off(tmp_path):
    with start(tmp_path) as broker:
        swap = DeriverSwap(broker.store, Config(), DeriverSections(), ())
        swap.compute()
        swap.write(ignore_before_write)
        swap.install()
        broker.update("INSERT DATA { :s a :Sensor }")
    with start(tmp_path) as broker:
        assert broker.list_results() == ["s MinCount"]


def test_start_validates_a_backup_that_has_replaced_the_journal(tmp_path):
    with start(tmp_path, shapes="", data="other") as broker:
        broker.update("INSERT DATA { :s a :Sensor }")
    back_up(tmp_path / "other", tmp_path / "backup")
    with start(tmp_path):
        pass
    shutil.rmtree(tmp_path / "data" / "journal")
    shutil.copytree(tmp_path / "backup", tmp_path / "data", dirs_exist_ok=True)
    with start(tmp_path) as broker:
        assert broker.list_results() == ["s MinCount"]


def test_incomplete_report_is_validated_again_only_if_it_has_room(tmp_path, revalidate):
    with start(tmp_path, shapes="") as broker:
        broker.update("INSERT DATA { :a a :Sensor . :b a :Sensor }")
    with start(tmp_path, max_results=1):
        pass
    with start(tmp_path, max_results=1) as broker:
        assert (broker.health["omitted"], revalidate.call_count) == (1, 1)
        (listed,) = broker.list_results()
        broker.update(f"DELETE DATA {{ :{listed[0]} a :Sensor }}")
    with start(tmp_path, max_results=1) as broker:
        assert (broker.health["omitted"], broker.health["results"]) == (0, 1)


def test_report_is_pending_after_a_start_until_its_queries_are_evaluated(tmp_path, revalidate):
    with start(tmp_path, shapes=QUERY_SHAPE) as broker:
        broker.update("INSERT DATA { :s a :Sensor }")
        broker.settle()
    with mock.patch.object(AutomatedBroker, "execute"), start(tmp_path, shapes=QUERY_SHAPE) as broker:
        journal = broker.store.dataset.persistent_storage.journal
        with journal.read(0) as records:
            marks = [record.inserted_nquads.count(PENDING.value.encode()) for record in records]
    assert (sum(marks), revalidate.call_count) == (2, 1)
    with start(tmp_path, shapes=QUERY_SHAPE) as broker:
        broker.settle()
        assert broker.health["results"] == 1
        assert not any(quad.predicate == PENDING for quad in broker.quads)
