"""When cached figures are probed again, and which constants are counted."""

from functools import partial
from unittest.mock import patch

import pytest
from pyoxigraph import DefaultGraph, Literal, NamedNode, Quad, Store
from support.join_plans import create_supply

from triplewire.broker.model import QuadDelta
from triplewire.broker.readers.probes import GraphSet, Probe, run_probes
from triplewire.broker.store import statistics
from triplewire.broker.store.figure_supply import Prober
from triplewire.broker.store.statistics import Statistics

PREDICATE = Probe(GraphSet(frozenset({DefaultGraph()})), None, "<urn:p>", None)


def create_quads(numbers, value=None, predicate="urn:p", graph=None):
    return [
        Quad(NamedNode(f"urn:s{n}"), NamedNode(predicate), Literal(n if value is None else value), graph)
        for n in numbers
    ]


class Data:
    """A store whose writes are counted by its statistics."""

    def __init__(self):
        self.now = 0.0
        self.store = Store()
        self.statistics = Statistics(lambda: self.now)

    def write(self, inserted=(), deleted=()):
        for quad in deleted:
            self.store.remove(quad)
        self.store.extend(inserted)
        self.statistics.count_write(QuadDelta(inserted=frozenset(inserted), deleted=frozenset(deleted)))

    def read(self, pattern=PREDICATE):
        return self.statistics.get_figures([pattern])

    def probe(self, pattern=PREDICATE):
        """Run the due probes, and return the pattern's size."""
        while probes := self.read(pattern).due_probes:
            self.statistics.probe(probes, partial(run_probes, self.store))
        return self.read(pattern).figures[0].size


@pytest.fixture
def data():
    data = Data()
    data.write(create_quads(range(256)))
    assert data.probe() == 256
    return data


def test_plan_has_no_figures_while_one_predicate_lacks_them(data):
    other = PREDICATE._replace(predicate="<urn:q>")
    assert data.statistics.get_figures([PREDICATE, other]) == (None, [other])


def test_figures_serve_until_a_doubled_predicate_is_probed_again(data):
    data.write(create_quads(range(256, 384)))
    assert not data.read().due_probes
    version = data.statistics.version
    data.write(create_quads(range(384, 512)))
    assert data.read().figures[0].size == 256
    assert data.statistics.version > version
    assert data.probe() == 512


@pytest.mark.parametrize("predicate", ["urn:p", "urn:q"])
def test_path_is_probed_again_after_writes_of_any_of_its_predicates(data, predicate):
    path = PREDICATE._replace(predicate="( <urn:p> | <urn:q> )", hop_predicates=("<urn:p>", "<urn:q>"))
    assert data.probe(path) == 256
    data.write(create_quads(range(256, 512), predicate="urn:other"))
    assert not data.read(path).due_probes
    data.write(create_quads(range(256, 512), predicate=predicate))
    assert data.probe(path) == 512


def test_figures_are_dropped_after_a_far_larger_growth(data):
    data.write(create_quads(range(256, 4096)))
    assert data.read().figures is None
    assert data.probe() == 4096


def test_figures_follow_a_predicate_that_shrinks_in_small_steps(data):
    for quad in create_quads(range(192)):
        data.write(deleted=[quad])
    assert data.probe() == 64


def test_figures_follow_a_predicate_that_is_replaced_at_once(data):
    data.write(create_quads(range(256), value="same"), create_quads(range(256)))
    data.probe()
    assert data.read().figures[0].per_object == 256


def replace_values(data, old, new):
    for number in range(256):
        data.write(create_quads([number], new), create_quads([number], old))


def test_figures_follow_a_predicate_that_is_replaced_in_small_steps(data):
    replace_values(data, None, "same")
    assert data.probe(PREDICATE._replace(object='"same"')) == 256


def test_readings_make_confirmed_figures_stale_at_most_once_a_minute_and_only_by_a_write(data):
    for old, new in [(None, "a"), ("a", "b")]:
        replace_values(data, old, new)
        data.probe()
    replace_values(data, "b", "c")
    data.now += 61
    assert not data.read().due_probes
    replace_values(data, "c", "d")
    assert data.read().due_probes


def test_rare_value_is_counted_again_when_it_becomes_common():
    data = Data()
    alarm = PREDICATE._replace(object='"alarm"')
    data.write(create_quads(range(4000), "ok"))
    assert data.probe(alarm) == 1
    data.write(create_quads(range(1024), "alarm"), create_quads(range(1024), "ok"))
    assert data.probe(alarm) == 1024


@pytest.mark.parametrize("is_loaded_first", [False, True])
def test_common_value_is_found_among_many_unique_ones(is_loaded_first):
    data = Data()
    for quads in (create_quads(range(3000)), create_quads(range(3000, 4024), "alarm"))[:: -1 if is_loaded_first else 1]:
        data.write(quads)
    assert data.probe(PREDICATE._replace(object='"alarm"')) == 1024


def test_lookups_by_an_id_soon_need_no_probe():
    data = Data()
    data.write(create_quads(range(3000)))
    for number in range(10):
        data.probe(PREDICATE._replace(object=str(number)))
    assert not data.read(PREDICATE._replace(object="10")).due_probes
    assert data.read(PREDICATE._replace(subject="<urn:s1>")).due_probes


def test_writes_of_other_predicates_and_graphs_leave_the_figures_alone(data):
    data.write(create_quads(range(5000), predicate="urn:q") + create_quads(range(5000), graph=NamedNode("urn:hidden")))
    assert not data.read().due_probes


def test_variable_predicate_follows_all_writes(data):
    anything = PREDICATE._replace(predicate=None)
    data.probe(anything)
    data.write(create_quads(range(256), predicate="urn:q"))
    assert data.probe(anything) == 512


def test_write_during_a_probe_is_not_missed():
    data = Data()

    def run_and_then_write(probes):
        measurements = run_probes(data.store, probes)
        data.write(create_quads(range(1024)))
        return measurements

    data.statistics.probe([PREDICATE], run_and_then_write)
    assert data.probe() == 1024


def test_figures_of_an_outdated_snapshot_serve_only_its_query():
    alarm = PREDICATE._replace(object='"alarm"')
    snapshot, store = Store(), Store()
    snapshot.extend(create_quads(range(64), "alarm"))
    store.extend(quads := create_quads(range(1024), "alarm"))
    supply = create_supply(store)
    supply.statistics.count_write(QuadDelta(inserted=frozenset(quads[64:]), deleted=frozenset()))
    supply.read_figures([PREDICATE], None)
    assert supply.read_figures([alarm], Prober(partial(run_probes, snapshot), snapshot_at=0)).figures[0].size == 64
    assert supply.read_figures([alarm], None).figures[0].size == 1024


def test_constant_is_counted_only_if_some_values_are_common(data):
    assert data.read(PREDICATE._replace(object="7")) == (((1, 1, 1, 1),), [])
    data.write(create_quads(range(256, 512), value="common"))
    assert [data.probe(PREDICATE._replace(object=text)) for text in ('"common"', "7")] == [256, 1]


def test_counts_of_common_values_outlast_many_rare_ones(data):
    data.write(create_quads(range(256, 512), value="common"))
    common = PREDICATE._replace(object='"common"')
    data.probe(common)
    for number in range(600):
        data.probe(PREDICATE._replace(object=str(number)))
    assert not data.read(common).due_probes


def in_graphs(*names):
    return PREDICATE._replace(graphs=GraphSet(frozenset(NamedNode(f"urn:{name}") for name in names)))


def test_full_cache_drops_the_least_recently_used_figures(data):
    long_predicates = [PREDICATE._replace(predicate=f"<urn:{'x' * 10_000}{number}>") for number in range(20)]
    with patch.object(statistics, "_MAX_CACHE_BYTES", 100_000):
        for pattern in long_predicates:
            data.probe(pattern)
            assert data.read().figures
    assert [data.read(pattern).figures is not None for pattern in long_predicates[::19]] == [False, True]


@pytest.mark.slow
@pytest.mark.parametrize("shared_graphs", [[], ["g0"], [f"x{number}" for number in range(20)]])
def test_write_checks_few_entries_however_many_graphs_were_queried(data, shared_graphs):
    for number in range(1000, -1, -1):
        data.probe(in_graphs(f"g{number}", *shared_graphs))
    with patch.object(statistics, "_count_in_graphs", wraps=statistics._count_in_graphs) as count_in_graphs:
        data.write(create_quads(range(256), graph=NamedNode("urn:g0")))
    assert count_in_graphs.call_count <= (256 if shared_graphs else 2)
    assert data.probe(in_graphs("g0", *shared_graphs)) == 256
