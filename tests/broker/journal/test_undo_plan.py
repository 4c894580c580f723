"""Undoing one record, from the plan to the write."""

from __future__ import annotations

import random
from collections import Counter

import pytest
from pyoxigraph import DefaultGraph, NamedNode, Quad
from support.examples import slow_after
from support.random_updates import UpdateGenerator
from support.undoing import UndoingBroker
from support.validation import write_shapes

from triplewire.broker.errors import Conflict, Overloaded, RequestError, RequestTooLarge, ValidationFailed
from triplewire.broker.journal import undo_plan
from triplewire.broker.model import HISTORY_EDIT_PREFIX, Update
from triplewire.broker.update.undo import PendingUndo

RDFS = "http://www.w3.org/2000/01/rdf-schema#"
TYPE = NamedNode("http://www.w3.org/1999/02/22-rdf-syntax-ns#type")
INFERENCE = {"rules": ["rdfs-plus"], "graphs": ["*"]}


@pytest.fixture
def broker(tmp_path):
    with UndoingBroker(tmp_path / "data") as broker:
        yield broker


def format_step(step):
    """Turn a step such as `-1 +2` into an update of the values of `:a :p`."""
    operations = {"+": "INSERT", "-": "DELETE"}
    return ";".join(f"{operations[change[0]]} DATA {{ :a :p {change[1:]} }}" for change in step.split())


def format_reading(value, minute):
    time = f'"2026-05-04T10:0{minute}:00Z"^^xsd:dateTime'
    return f"DELETE WHERE {{ :a :t ?t }} ; DELETE WHERE {{ :a :at ?at }} ; INSERT DATA {{ :a :t {value} ; :at {time} }}"


@pytest.mark.parametrize(
    ("steps", "skip", "overwrite", "keep_both"),
    [
        # The second step is undone. The other columns have the values that each rule leaves.
        ("+1, -1", "1", "1", "1"),
        ("+1, -1, +2", "2", "1", "1 2"),
        ("+1, -1, +2, -2", "1", "1", "1"),
        ("+1, -1, +1", "1", "1", "1"),
        ("+1, -1, +1, -1", "", "1", "1"),
        ("+1, -1 +2", "1", "1", "1"),
        ("+1, -1 +2, -2 +3", "3", "1", "1 3"),
        ("+1, -1 +2, -2", "", "1", "1"),
        ("+1, -1 +2, +3", "2 3", "1", "1 3"),
        ("+1, -1 +2, -2 +3, -3 +2", "2", "1", "1 2"),
        ("+1, -1 +2, +1, -1", "2", "1", "1"),
        ("+1 +2 +3, -1", "1 2 3", "1 2 3", "1 2 3"),
        ("+1 +2 +3, -1, -2", "1 3", "1 3", "1 3"),
        ("+1 +2, -1, -2, +2", "1 2", "1 2", "1 2"),
        ("+1 +2, -1 -2, +1", "1 2", "1 2", "1 2"),
        ("+1, +2, +3", "1 3", "1 3", "1 3"),
        ("+1, +2, -2 +3", "1 3", "1", "1 3"),
        ("+1, +2 +3, -2, +2", "1 2", "1", "1 2"),
    ],
)
def test_values_after_an_undo_with_each_rule(broker, steps, skip, overwrite, keep_both):
    for rule, expected in (("skip", skip), ("overwrite", overwrite), ("keep-both", keep_both)):
        broker.write("CLEAR ALL")
        sequences = [broker.write(format_step(step)) for step in steps.split(",")]
        broker.undo(sequences[1], rule)
        assert broker.read_values() == {f"a p {value}" for value in expected.split()}, rule


def test_plan_lists_the_newer_value_with_its_record(broker):
    for step in ("+1", "-1", "+2", "-2 +3"):
        broker.write(format_step(step))
    plan = broker.preview(2)
    assert plan.is_empty
    assert [b'"1"' in line for line in plan.skipped_restorations] == [True]
    assert [(b'"3"' in line, sequence) for line, sequence in plan.newer_lines.items()] == [(True, 4)]


def test_value_in_another_graph_is_no_successor(broker):
    for text in (format_step("+1"), format_step("-1"), "INSERT DATA { GRAPH :g { :a :p 2 } }"):
        broker.write(text)
    broker.undo(2)
    assert broker.read_values() == {"a p 1", "a p 2"}


def test_second_undo_changes_nothing_and_an_undo_can_be_undone(broker):
    broker.write(format_step("+1"))
    mistake = broker.write(format_step("-1 +2"))
    undo = broker.undo(mistake)
    assert broker.preview(mistake).is_empty
    assert broker.preview(mistake).undone_by == undo
    broker.undo(undo)
    assert broker.read_values() == {"a p 2"}
    broker.undo(mistake)
    assert broker.read_values() == {"a p 1"}


@pytest.mark.parametrize("rule", ["skip", "overwrite"])
@pytest.mark.parametrize("moment", ["before the confirmation", "in the queue"])
def test_change_after_the_preview_is_left_alone(broker, rule, moment):
    broker.write("INSERT DATA { :a :p 1 ; :name 5 }")
    mistake = broker.write("CLEAR ALL")
    if rule == "overwrite":
        broker.write(format_step("+2"))
    plan = broker.preview(mistake, rule)
    if moment == "in the queue":
        broker.confirm(plan, lambda: broker.write(format_step("+3")))
    else:
        broker.write(format_step("+3"))
        broker.confirm(plan)
    assert broker.read_values() == {"a name 5", "a p 3", *(["a p 2"] if rule == "overwrite" else [])}
    assert not broker.store.dataset.pre_write_listeners


def test_value_that_is_set_again_after_the_preview_is_not_removed(broker):
    plan = broker.preview(broker.write("INSERT DATA { :a :p 1, 2 }"))
    broker.write("DELETE DATA { :a :p 1 }")
    broker.write("INSERT DATA { :a :p 1 }")
    broker.confirm(plan)
    assert broker.read_values() == {"a p 1"}


def test_abandoned_undo_is_refused(broker):
    pending = PendingUndo(broker.preview(broker.write(format_step("+1"))))
    pending.close()
    with pytest.raises(Overloaded):
        broker.execute(Update("", planner=pending.compute_delta))
    assert broker.read_values() == {"a p 1"}


def test_old_value_does_not_get_the_time_of_a_newer_reading(broker):
    sequences = [broker.write(format_reading(value, minute)) for minute, value in enumerate([5, 6, 6])]
    broker.undo(sequences[1])
    assert broker.read_values() == {"a t 6", "a at 2026-05-04T10:02:00Z"}


def test_newer_value_does_not_get_the_time_with_which_a_history_recorded_the_old_one(broker):
    broker.write(format_reading(5, 0) + '; INSERT DATA { :a :built "2020-01-01T00:00:00Z"^^xsd:dateTime }')
    mistake = broker.write("CLEAR ALL")
    broker.write("INSERT DATA { :a :t 7 }")
    broker.confirm(broker.preview(mistake, reading_predicates=[frozenset({b"<urn:t>", b"<urn:at>"})]))
    assert broker.read_values() == {"a t 7", "a built 2020-01-01T00:00:00Z"}


def test_blank_node_stays_away_with_its_link(broker):
    broker.write("INSERT DATA { :a :p [ :q [ :r 1 ] ] ; :name 5 }")
    mistake = broker.write("CLEAR ALL")
    broker.write(format_step("+2"))
    broker.undo(mistake)
    assert broker.read_values() == {"a p 2", "a name 5"}


def test_new_graph_stays_if_it_has_later_quads(broker):
    mistake = broker.write("INSERT DATA { GRAPH :g { :a :p 1 } }")
    broker.write("INSERT DATA { GRAPH :g { :b :p 2 } }")
    broker.undo(mistake)
    assert broker.read_values() == {"b p 2"}


def test_undo_is_validated(tmp_path):
    shapes = write_shapes(tmp_path, "[] sh:targetNode <urn:a> ; sh:property [ sh:path <urn:p> ; sh:maxCount 1 ] .")
    with UndoingBroker(tmp_path / "data", validation={"shapes": [shapes], "refuse": True}) as broker:
        sequences = [broker.write(format_step(step)) for step in ("+1", "-1", "+2")]
        with pytest.raises(ValidationFailed):
            broker.undo(sequences[1], "keep-both")


def test_records_of_triggers_are_named_and_triggers_react_to_the_undo(tmp_path):
    triggers = {
        "raise": {"update": "INSERT { <urn:a> <urn:on> 1 } WHERE { <urn:a> <urn:p> 9 }"},
        "clear": {"update": "DELETE { ?s <urn:on> 1 } WHERE { ?s <urn:on> 1 FILTER NOT EXISTS { ?s <urn:p> 9 } }"},
    }
    with UndoingBroker(tmp_path / "data", triggers=triggers) as broker:
        broker.write(format_step("+9"))
        plan = broker.preview(1)
        assert list(plan.trigger_records) == [2]
        assert broker.preview(2).author.name == "triggers.raise"
        broker.confirm(plan)
        assert not broker.read_values()


def test_history_edit_and_too_large_record_are_refused(broker, monkeypatch):
    with pytest.raises(Conflict):
        broker.preview(broker.store.write_history_edit(HISTORY_EDIT_PREFIX + "{}"))
    monkeypatch.setattr(undo_plan, "MAX_UNDONE_QUADS", 1)
    with pytest.raises(RequestTooLarge):
        broker.preview(broker.write(format_step("+1 +2")))


def create_generator(rng):
    nodes = [NamedNode(f"urn:{name}") for name in "abc"]
    predicates = [TYPE, NamedNode(f"{RDFS}subClassOf"), NamedNode("urn:p")]
    graphs = [DefaultGraph(), NamedNode("urn:g")]
    data = [Quad(rng.choice(nodes), predicate, node, rng.choice(graphs)) for predicate in predicates for node in nodes]
    return UpdateGenerator(rng, data, [])


def write_at_random(broker, generator):
    """Apply random updates until one changes the dataset, and return its number with the state before it."""
    before, sequence = broker.read_state(), broker.store.last_sequence_number
    while broker.store.last_sequence_number == sequence:
        try:
            broker.execute(generator.any(sorted(before[0], key=str)))
        except RequestError:
            continue
    return sequence + 1, before


@pytest.mark.slow
@pytest.mark.parametrize("seed", range(10))
@pytest.mark.parametrize("sections", [{}, {"inference": INFERENCE}], ids=["plain", "inference"])
def test_undoing_the_newest_updates_restores_the_dataset_exactly(tmp_path, seed, sections):
    rng = random.Random(seed)
    generator = create_generator(rng)
    with UndoingBroker(tmp_path / "data", **sections) as broker:
        for _ in range(30):
            write_at_random(broker, generator)
            writes = [write_at_random(broker, generator) for _ in range(rng.choice([1, 1, 3]))]
            for sequence, state in reversed(writes):
                broker.undo(sequence)
                assert broker.read_state() == state


@pytest.mark.parametrize("seed", slow_after(1, range(20)))
def test_undoing_an_older_update_never_gives_a_replaced_value_a_second_one(broker, seed):
    rng = random.Random(seed)

    def set_values():
        places = rng.sample([f":{subject} :{predicate}" for subject in "ab" for predicate in "pq"], rng.randint(1, 3))
        deletions = [f"DELETE WHERE {{ {place} ?old }}" for place in places]
        insertions = [f"INSERT DATA {{ {place} {rng.randrange(3)} }}" for place in places if rng.random() < 0.7]
        broker.write(";".join(deletions + insertions))

    def set_values_at_times():
        if rng.random() < 0.3:
            set_values()
        states.append(broker.read_state()[0])

    broker.write(format_step("+0"))
    for _ in range(60):
        set_values()
        states = []
        last = broker.store.last_sequence_number
        plan = broker.preview(rng.randint(max(1, last - 5), last), rng.choice(["skip", "skip", "overwrite"]))
        shown_additions, shown_removals = set(plan.restorations), set(plan.removals)
        set_values_at_times()
        broker.confirm(plan, set_values_at_times)
        before, after = ({f"{quad} .\n".encode() for quad in quads} for quads in (states[-1], broker.read_state()[0]))
        assert after - before <= shown_additions
        assert before - after <= shown_removals
        assert set(Counter(tuple(line.split()[:2]) for line in after).values()) <= {1}
