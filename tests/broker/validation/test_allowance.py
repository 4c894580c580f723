"""More results than `validation.max_results` never prevent a start, and an incomplete report says that it is."""

from __future__ import annotations

from random import Random

import pytest
from support.automation import retention
from support.clocked import time_literal
from support.examples import examples
from support.shape_generation import COMPONENTS, TARGET_KINDS, ShapeGenerator, draw_edit, draw_triple
from support.stores import EX
from support.validation import SENSOR_SHAPE, ValidatingBroker

from triplewire.broker.errors import RequestTooLarge, ValidationFailed

CONFORMS = "SELECT ?conforms { GRAPH ?report { ?report sh:conforms ?conforms } }"
RESULTS = "SELECT ?result { GRAPH ?report { ?report sh:result ?result } }"


def store_unvalidated(directory, triples):
    """Write triples to a data directory as an offline load does, and return the settings of that store."""
    store = {"data": str(directory / "data")}
    with ValidatingBroker(directory, SENSOR_SHAPE, {"graphs": [f"{EX}none"]}, store=store) as broker:
        broker.update(f"INSERT DATA {{ {triples} }}")
    return store


def test_results_that_retention_has_added_above_the_limit_survive_a_start_and_a_reload(tmp_path):
    store, limit = {"data": str(tmp_path / "data")}, {"max_results": 1}
    with ValidatingBroker(tmp_path, SENSOR_SHAPE, limit, retention=retention(), store=store) as broker:
        room = f":tent a :Room ; :at {time_literal(0)}"
        broker.update(f"INSERT DATA {{ {room} . :s a :Sensor ; :in :tent . :t a :Sensor ; :in :tent }}")
        broker.advance(10**6)
    with ValidatingBroker(tmp_path, SENSOR_SHAPE, limit, store=store) as broker:
        assert (broker.list_results(), broker.health["omitted"]) == (["s Class tent", "t Class tent"], 0)
        validator = broker.store.derivers.validator
        assert not validator.revalidate(validator.recompute())


def test_incomplete_report_is_stable_refuses_only_new_violations_and_ends_with_its_cause(tmp_path):
    store = store_unvalidated(tmp_path, " ".join(f":s{number} a :Sensor ; :in :hall ." for number in range(5)))
    settings = {"max_results": 2, "refuse": True}
    with ValidatingBroker(tmp_path, SENSOR_SHAPE, settings, store=store) as broker:
        quads = broker.quads
    with ValidatingBroker(tmp_path, SENSOR_SHAPE, settings, store=store) as broker:
        validator = broker.store.derivers.validator
        assert (broker.quads, broker.health["results"], broker.health["omitted"]) == (quads, 2, 3)
        assert not validator.revalidate(validator.recompute())
        broker.update("INSERT { ?s :in :room . :room a :Room } WHERE { ?s a :Sensor }")
        broker.update("DELETE { ?s :in :hall } WHERE { GRAPH ?report { ?result sh:focusNode ?s } }")
        assert (broker.list_results(), broker.select(CONFORMS)) == ([], ["false"])
        assert validator.describe_problem()
        with pytest.raises(ValidationFailed):
            broker.update("INSERT DATA { :new a :Sensor }")
        broker.update("INSERT DATA { :hall a :Room }")
        assert (broker.select(CONFORMS), validator.describe_problem()) == (["true"], "")


def test_check_that_exceeds_the_limit_alone_is_omitted_until_the_limit_is_raised(tmp_path):
    store = store_unvalidated(tmp_path, ":s a :Sensor ; :in :a, :b, :c . :t a :Sensor .")
    with ValidatingBroker(tmp_path, SENSOR_SHAPE, {"max_results": 2}, store=store) as broker:
        assert (broker.list_results(), broker.health["omitted"]) == (["t MinCount"], 1)
        broker.update("DELETE DATA { :s :in :c }")
        assert broker.health["omitted"] == 1
    with ValidatingBroker(tmp_path, SENSOR_SHAPE, {"max_results": 3}, store=store) as broker:
        assert (broker.health["results"], broker.health["omitted"]) == (3, 0)


@pytest.mark.quick_cases(1)
@pytest.mark.hypothesis
@pytest.mark.parametrize("seed", range(max(3, examples(300) // 10)))
def test_report_lacks_results_exactly_while_it_says_so(tmp_path, seed):
    rng = Random(seed)
    shapes = ShapeGenerator(rng).generate(rng.choice(COMPONENTS), None, rng.choice(TARGET_KINDS))
    default, named = (" . ".join(draw_triple(rng) for _ in range(20)) for _ in range(2))
    triples = f"{default} GRAPH :g {{ {named} }}"
    store, graphs = store_unvalidated(tmp_path, triples), {"graphs": ["*"]}
    with (
        ValidatingBroker(tmp_path, shapes, graphs | {"max_results": rng.randint(1, 6)}, store=store) as limited,
        ValidatingBroker(tmp_path, shapes, graphs) as unlimited,
    ):
        unlimited.update(f"INSERT DATA {{ {triples} }}")
        for _ in range(30):
            graph = rng.choice(["", ":g"])
            update = draw_edit(
                rng, [quad.triple for quad in limited.quads if f"{quad.subject}".startswith(f"<{EX}")], graph
            )
            if "[" in update:  # the brokers would choose different blank nodes
                continue
            try:
                limited.update(update)
            except RequestTooLarge:
                continue
            unlimited.update(update)
            some_results, all_results = set(limited.select(RESULTS)), set(unlimited.select(RESULTS))
            assert some_results <= all_results
            assert (some_results < all_results) == (limited.health["omitted"] > 0)
            assert limited.select(CONFORMS) == unlimited.select(CONFORMS)
