"""`sh:pattern` within the limits of a validation."""

from __future__ import annotations

import os
from random import Random

import pytest
from pyoxigraph import Literal
from support.automation import READER_PROCESSES
from support.processes import find_children
from support.validation import ValidatingBroker

from triplewire.broker.errors import DeadlineExceeded
from triplewire.broker.model import Update
from triplewire.broker.sparql.regex.pattern import Pattern
from triplewire.broker.validation.patterns import PatternMatcher

SLOW_PATTERN = "[ab]*a[ab]{9000}c"


def shape_for_names(pattern):
    return f":Shape sh:targetObjectsOf :name ; sh:pattern {Literal(pattern)} ."


def list_matching_processes():
    return find_children(os.getpid(), "regex.process", recursive=True)


@pytest.mark.parametrize("pattern", [r"^\w{1,20}$", r"^[\w.-]{1,64}$", r"^\p{L}{1,40}$", "^.{0,1000}$"])
def test_everyday_pattern_is_checked(tmp_path, pattern):
    with ValidatingBroker(tmp_path, shape_for_names(pattern)) as broker:
        broker.update(r"INSERT DATA { :s :name 'ab', 'Größe', 'a\nb' }")
        assert broker.list_results() == [r'"a\nb" Pattern "a\nb"']


def test_many_patterns_start_no_fork(tmp_path):
    properties = ", ".join(rf'[ sh:path :p{n} ; sh:pattern "^\\w{{1,{n + 20}}}$" ]' for n in range(100))
    shapes = f":Shape sh:targetNode :s ; sh:property {properties} ."
    with ValidatingBroker(tmp_path, shapes, scheduler=READER_PROCESSES) as broker:
        broker.update(f"INSERT DATA {{ :s {' ; '.join(f':p{n} {Literal(str(n - 1))}' for n in range(100))} }}")
        assert (broker.list_results(), broker.health["background"]) == (['s Pattern "-1"'], 0)


def test_valid_values_do_not_count_as_results(tmp_path):
    shapes = ':Shape sh:targetNode :s ; sh:property [ sh:path :name ; sh:not [ sh:pattern "^bad" ] ] .'
    with ValidatingBroker(tmp_path, shapes, {"max_results": 5}) as broker:
        broker.update(f"INSERT DATA {{ :s :name {', '.join(str(Literal(f'good{n}')) for n in range(8))} }}")
        assert broker.list_results() == []


def test_chain_under_a_recursive_shape_takes_linear_work(tmp_path):
    shapes = """:Link sh:targetNode :n0 ;
        sh:or ( [ sh:pattern "end$" ] [ sh:path :next ; sh:minCount 1 ; sh:node :Link ] ) ."""
    links = " ".join(f":n{n} :next :n{n + 1} ." for n in range(200))
    with ValidatingBroker(tmp_path, shapes, scheduler=READER_PROCESSES) as broker:
        fork_count = broker.health["background"]
        broker.update(f"INSERT DATA {{ {links} :n200 :next :end }}")
        # Quadratic work would exceed the steps that the core thread may take.
        assert (broker.list_results(), broker.health["background"]) == ([], fork_count)


def test_only_a_match_that_may_be_slow_leaves_the_event_loop(tmp_path):
    with ValidatingBroker(tmp_path, shape_for_names("a[ab]{500}c"), scheduler=READER_PROCESSES) as broker:
        assert broker.core.try_update_inline(Update("INSERT DATA { :s :name 'a' }")) is not None
        assert broker.core.try_update_inline(Update(f"INSERT DATA {{ :s :name '{'a' * 300}' }}")) is None


@pytest.mark.slow
@pytest.mark.parametrize("engine", ["memory", "disk"])
def test_long_match_ends_at_the_time_limit(tmp_path, engine):
    text = "".join(Random(0).choices("ab", k=900_000))  # minutes of work
    sections = {"store": {"data": str(tmp_path / "data"), "engine": engine}, "scheduler": READER_PROCESSES}
    with ValidatingBroker(tmp_path, shape_for_names(SLOW_PATTERN), limits={"update_s": 0.5}, **sections) as broker:
        with pytest.raises(DeadlineExceeded):
            broker.update(f"INSERT DATA {{ :s :name '{text}' }}")
        assert (broker.read_graph(), list_matching_processes()) == ([], [])
        broker.update("INSERT DATA { :s :name 'a' }")
        assert broker.list_results() == ['"a" Pattern "a"']


@pytest.mark.parametrize(("ending", "has_match"), [("c", True), ("d", False)])
def test_match_in_a_process_has_the_right_result(ending, has_match):
    process_counts = []
    matcher = PatternMatcher(lambda _: process_counts.append(len(list_matching_processes())))
    assert matcher.matches(Pattern(SLOW_PATTERN), "é\n" * 50_000 + "a" + "b" * 9000 + ending) == has_match
    assert max(process_counts) == 1
