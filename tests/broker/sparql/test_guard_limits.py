"""The proof of the guard's limits: what it just lets pass neither kills Oxigraph nor hangs it.

Each family of patterns grows to the last number that passes, and is then evaluated on a worker thread of the broker's
own kind, in a process that may die of it, on an empty store and on a small one.
"""

from __future__ import annotations

import json
import os
import subprocess
import sys
from functools import cache
from pathlib import Path

import pytest
from support.worst_texts import (
    EXPRESSIONS,
    GROUPS,
    JOINS,
    OPERATORS,
    TERMS,
    TOGETHER,
    as_query,
    as_update,
    find_largest_accepted_size,
)

from triplewire.broker.config import LimitsConfig
from triplewire.broker.errors import BrokerError
from triplewire.broker.sparql.guard import check_query_limits, check_update_limits

pytestmark = pytest.mark.slow

LIMITS = LimitsConfig()
FAMILIES = (
    EXPRESSIONS | GROUPS | TERMS | OPERATORS | {f"join of {name}": family for name, family in JOINS.items()} | TOGETHER
)

# Each predicate leads from each node to one other: patterns meet data, and have few answers.
RUNNER = """
import json, sys
from pyoxigraph import Store
from triplewire.broker.runtime.threads import WorkerThreads

def fresh():
    store = Store()
    if sys.argv[1] == "filled":
        triples = " ".join(f"<n{n}> <{p}> <n{(n + 1) % 8}> ." for n in range(8) for p in ("p", "p0", "p1", "p2"))
        store.update(f"INSERT DATA {{ {triples} GRAPH <g> {{ {triples} }} }}", base_iri="http://localhost/")
    return store

def take(store, kind, text):
    if kind == "update":
        store.update(text, base_iri="http://localhost/")
        return
    for _, _ in zip(range(1000), store.query(text, base_iri="http://localhost/")):
        pass

def work():
    for line in sys.stdin:
        name, kind, text = json.loads(line)
        store = fresh()
        error = None
        print(json.dumps(name), flush=True)
        try:
            take(store, kind, text)
        except (RuntimeError, OSError) as caught:
            error = str(caught)
        except SyntaxError as caught:
            error = f"SyntaxError: {caught}"
        print(json.dumps([name, error]), flush=True)

workers = WorkerThreads(1, "reader")
workers.submit(work)
workers.stop()
workers.join(500)
"""


def passes(check, text):
    """Return whether the guard accepts the text."""
    try:
        check(text, LIMITS)
    except BrokerError:
        return False
    return True


@cache
def largest_passing_queries():
    """Build the largest query of each pattern family that the guard accepts."""
    numbers = {
        name: find_largest_accepted_size(family, lambda body: passes(check_query_limits, as_query(body)))
        for name, family in FAMILIES.items()
    }
    assert all(numbers.values()), "each is allowed at all"
    return numbers


def largest_passing_updates():
    """Build the largest accepted update of each family that is not limited by planning cost alone."""
    for name in FAMILIES.keys() - TOGETHER.keys():
        for number in range(largest_passing_queries()[name] + 2, 0, -1):
            text = as_update(FAMILIES[name](number))
            if passes(check_update_limits, text):
                yield name, "update", text
                break


def run(filled, texts):
    """Evaluate the texts in a child process and return the error, or None, of each by name."""
    process = subprocess.run(
        [sys.executable, "-P", "-c", RUNNER, filled],
        input="".join(json.dumps(text) + "\n" for text in texts),
        capture_output=True,
        text=True,
        timeout=510,
        check=False,
        env=os.environ | {"PYTHONPATH": str(Path(__file__).parents[2])},
    )
    lines = [json.loads(line) for line in process.stdout.splitlines()]
    assert process.returncode == 0, f"{lines[-1:]} ended the process with {process.returncode}"
    errors = dict(line for line in lines if isinstance(line, list))
    assert len(errors) == len(texts), f"{lines[-1:]} did not end"
    return errors


# The test of updates evaluates nearly the same patterns on an empty store.
@pytest.mark.parametrize("filled", [pytest.param("empty", marks=pytest.mark.soak), "filled"])
def test_largest_queries_within_the_complexity_limits_run_in_oxigraph_without_error(filled):
    texts = [(name, "query", as_query(FAMILIES[name](number))) for name, number in largest_passing_queries().items()]
    found = run(filled, texts)
    errors = {name: error for name, error in found.items() if error}
    assert not errors, "each is SPARQL that can be evaluated, or it would prove nothing"


def test_largest_updates_within_the_complexity_limits_neither_crash_nor_hang_oxigraph():
    errors = run("empty", list(largest_passing_updates()))
    assert len(errors) > 90
