"""Leaving out a part of the shapes only ever removes results."""

from __future__ import annotations

import random

import pytest
from support.examples import slow_after
from support.validation import ValidatingBroker, summarize_results

from triplewire.broker.model.derived_graphs import REPORT_GRAPH

SKIP = {"skip_unsupported": True}
SHAPE_COUNT = 7
NODES = [f":n{number}" for number in range(6)]
# Each part, and a spelling of it that the reader must leave out.
LEAVES = [
    ("sh:class :A", 'sh:class "A"'),
    ("sh:class :B", "sh:js []"),
    ('sh:pattern "[024]$"', 'sh:pattern "[024$"'),
    ("sh:in ( :n0 :n1 :n2 )", "sh:in :n0"),
    ("sh:property [ sh:path :p ; sh:minCount 1 ]", 'sh:property [ sh:path :p ; sh:minCount "1" ]'),
    ("sh:property [ sh:path :p ; sh:maxCount 1 ]", "sh:property [ sh:maxCount 1 ]"),
    ("sh:property [ sh:path :q ; sh:class :A ]", 'sh:property [ sh:path "q" ; sh:class :A ]'),
    ("sh:node [ sh:class :A ; sh:deactivated true ]", 'sh:node [ sh:class :A ; sh:deactivated "yes" ]'),
    ("sh:node [ sh:class :B ; sh:severity sh:Info ]", 'sh:node [ sh:class :B ; sh:severity "low" ]'),
]
QUALIFIED = "sh:property [ sh:path :p ; sh:qualifiedValueShape {} ; sh:qualifiedValueShapesDisjoint true ; {} ]"
REFERENCES = [
    "sh:not {0}",
    "sh:node {0}",
    "sh:or ( {0} {1} )",
    "sh:and ( {0} {1} )",
    "sh:xone ( {0} {1} )",
    "sh:property [ sh:path :q ; sh:not {0} ]",
    "sh:property [ sh:path :q ; sh:qualifiedValueShape {0} ; sh:qualifiedMaxCount 0 ]",
    QUALIFIED.format("{0}", "sh:qualifiedMinCount 1") + " ; " + QUALIFIED.format("{1}", "sh:qualifiedMinCount 0"),
    "sh:closed true ; sh:ignoredProperties ( rdf:type )",
]


def generate_case(generator, prefix):
    """Return some shapes in Turtle, the same shapes with one part spoiled, and data for them."""
    names = [f":{prefix}{number}" for number in range(SHAPE_COUNT)]
    leaves = [(name, generator.choice(LEAVES)) for name in names if name == names[-1] or generator.random() < 0.7]
    common = [f"{name} sh:targetNode {', '.join(NODES)} ." for name in names]
    for number, name in enumerate(names[:-1]):
        below = generator.choices(names[number + 1 :], k=2)
        common.append(f"{name} {generator.choice(REFERENCES).format(*below)} .")
        if generator.random() < 0.2:
            common.append(f"{name} sh:property [ sh:path :p ; sh:node {generator.choice(names[: number + 1])} ] .")
    spoiled_leaf = generator.choice(leaves)
    whole = [f"{name} {spellings[0]} ." for name, spellings in leaves]
    spoiled = [f"{leaf[0]} {leaf[1][leaf is spoiled_leaf]} ." for leaf in leaves]
    # Results of nested shapes have no shape name, so each set of shapes has nodes of its own.
    data = [f"{generator.choice(NODES)} a {generator.choice([':A', ':B'])} ." for _ in range(6)]
    data += [f"{generator.choice(NODES)} :{name} {generator.choice(NODES)} ." for name in "pq" * 5]
    return ["\n".join(lines).replace(" :n", f" :{prefix}n") for lines in (common + whole, common + spoiled, data)]


def find_results(directory, shapes, data):
    with ValidatingBroker(directory, shapes, SKIP) as broker:
        broker.update(f"INSERT DATA {{ {data} }}")
        results = summarize_results(broker.read_graph(REPORT_GRAPH))
    return set(results)


@pytest.mark.parametrize("seed", slow_after(1, range(40)))
def test_skipped_part_adds_no_result(tmp_path, seed):
    generator = random.Random(seed)
    cases = [generate_case(generator, prefix) for prefix in "STUVWXYZ"]
    whole, spoiled, data = map("\n".join, zip(*cases, strict=True))
    remaining = find_results(tmp_path, spoiled, data)
    assert remaining
    assert remaining <= find_results(tmp_path, whole, data)


@pytest.mark.parametrize(
    "constraint",
    [
        "sh:not [ sh:js [] ]",
        "sh:not [ sh:or ( [ sh:class :C ] [ sh:node [ sh:js [] ] ] ) ]",
        "sh:not [ sh:not [ sh:not [ sh:js [] ] ] ]",
        "sh:xone ( [ sh:js [] ] [ sh:nodeKind sh:IRI ] )",
        "sh:path :p ; sh:qualifiedValueShape [ sh:js [] ] ; sh:qualifiedMaxCount 0",
        'sh:closed true ; sh:property [ sh:path "p" ]',
        "sh:not :Loop . :Loop sh:not [ sh:path :p ; sh:node :Loop ]",
    ],
)
def test_constraint_that_needs_a_skipped_part_is_skipped_and_listed(tmp_path, constraint):
    with ValidatingBroker(tmp_path, f":S sh:targetNode :a ; {constraint} .", {**SKIP, "refuse": True}) as broker:
        broker.update("INSERT DATA { :a :p :b }")
        assert broker.list_results() == []
        assert any("shapes.ttl, :S, sh:" in entry for entry in broker.health["unsupported"])


@pytest.mark.parametrize(
    ("constraint", "result"),
    [
        ("sh:node [ sh:js [] ; sh:class :C ]", "a Node a"),
        ("sh:not [ sh:nodeKind sh:IRI ; sh:message :text ; sh:targetClass 1 ]", "a Not a"),
        ("sh:closed true ; sh:property [ sh:path :q ; sh:js [] ]", "a Closed b"),
    ],
)
def test_constraint_that_does_not_need_a_skipped_part_stays(tmp_path, constraint, result):
    with ValidatingBroker(tmp_path, f":S sh:targetNode :a ; {constraint} .", SKIP) as broker:
        broker.update("INSERT DATA { :a :p :b }")
        assert broker.list_results() == [result]
