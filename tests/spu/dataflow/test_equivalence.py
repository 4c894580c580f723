"""On random, typical queries, every subscription gets exactly the changes that `NaiveSpu` computes."""

from __future__ import annotations

import os
from random import Random

import pytest
from hypothesis import HealthCheck, Phase, given, settings
from hypothesis import strategies as st
from pyoxigraph import Literal, NamedNode
from support.equivalence import (
    CheckedCore,
    CoverageCounts,
    NotificationMismatch,
    UnsubscribeStep,
    format_reproduction,
    shrink_steps,
)
from support.examples import examples
from support.query_strategies import (
    FULL,
    HUB,
    PLAIN_NUMBERS,
    PROLOGUE,
    aggregates,
    cases,
    changes,
    constant_cases,
    constants,
    counting_cases,
    queries,
)
from support.random_updates import NUMBERS, UpdateGenerator, find_wanted_patterns

from triplewire.broker.model import Query, Update

EXAMPLES = int(os.environ.get("TRIPLEWIRE_EXAMPLES", examples(80)))
# Hypothesis does not shrink here, because the equivalence check shrinks a disagreement itself.
RELAXED = settings(
    max_examples=EXAMPLES,
    deadline=None,
    suppress_health_check=list(HealthCheck),
    phases=[Phase.explicit, Phase.reuse, Phase.generate],
)
NAMED_GRAPHS = [NamedNode("http://example.org/g"), NamedNode("http://example.org/h")]
INITIAL_DATA = Update(f"{PROLOGUE}INSERT DATA {{ {FULL} }}")
# `1.0` is left out, because it ties with `1`.
EXACT_NUMBERS = tuple(
    number for number in NUMBERS if number.datatype.value.endswith(("integer", "decimal")) and number.value != "1.0"
)
seeds, unions = st.integers(0, 2**32), st.booleans()
plain = st.sampled_from(PLAIN_NUMBERS)

pytestmark = [pytest.mark.timeout(0)] if "TRIPLEWIRE_EXAMPLES" in os.environ else []


def can_tie(term):
    """Check whether a term is a double, a float or an integral decimal, for which an aggregate has two right values."""
    datatype = term.datatype.value.rpartition("#")[2] if isinstance(term, Literal) else ""
    return datatype in {"double", "float"} or (datatype == "decimal" and float(term.value).is_integer())


def run_scenario(tally, subscribed, steps, seed, union, numbers):  # noqa: PLR0917
    """Load data, subscribe, run the given steps, and then apply random updates that affect the queries."""
    judged = CheckedCore(tally, union=union)
    rng = Random(seed)
    try:
        for step in [INITIAL_DATA] * (rng.random() < 0.8) + [*subscribed, *steps]:
            judged.take(step)
        quads = list(judged.store.dataset.store)
        wanted = [
            wish for query in judged.queries for wish in find_wanted_patterns(judged.analyse(query), NAMED_GRAPHS)
        ]
        if numbers is EXACT_NUMBERS:  # the queries' own constants must not bring ties into the data either
            wanted = [wish for wish in wanted if not can_tie(wish.object)]
        updates = UpdateGenerator(rng, quads, wanted, numbers)
        for number in range(15):
            present = sorted(judged.store.dataset.store, key=str)
            judged.take(updates.any(present) if len(present) < 200 else Update("CLEAR ALL"))
            judged.take(INITIAL_DATA if number % 6 == 5 else rng.choice(subscribed))
            judged.take(UnsubscribeStep(rng.choice(subscribed)))
    except NotificationMismatch:
        pytest.fail(format_reproduction(shrink_steps(judged.steps, union=union), union=union), pytrace=False)
    finally:
        judged.store.close()


def run_examples(query_lists, step_lists, numbers=NUMBERS):
    """Run generated examples, check that they compared enough, and return the labels of the changed queries."""
    tally = CoverageCounts()

    @RELAXED
    @given(query_lists, step_lists, seeds, unions)
    def play_example(subscribed, steps, seed, union):
        run_scenario(tally, subscribed, steps, seed, union, numbers)

    play_example()
    print(f"\n{tally.table()}")
    assert tally.pairs.total() > 25 * EXAMPLES
    assert tally.changed.total() > tally.pairs.total() / 50
    return {kind.unit for kind, changed in tally.changed.items() if changed}


@pytest.mark.slow
@pytest.mark.hypothesis
def test_notifications_agree_with_full_reevaluation_for_all_query_forms():
    labels = run_examples(
        st.lists(queries, min_size=2, max_size=8),
        st.lists(st.one_of(changes(), changes(), changes(), queries), max_size=6),
    )
    assert labels >= {"whole", "keyed", "constructed"}


@pytest.mark.slow
@pytest.mark.hypothesis
def test_notifications_agree_with_full_reevaluation_for_aggregates():
    labels = run_examples(
        st.lists(aggregates | counting_cases, min_size=2, max_size=8),
        st.lists(st.one_of(changes(plain), changes(plain), changes(plain), aggregates), max_size=6),
        EXACT_NUMBERS,
    )
    assert labels >= {"counted", "grouped"}


@pytest.mark.slow
@pytest.mark.hypothesis
def test_notifications_agree_with_full_reevaluation_for_queries_that_differ_in_constants():
    labels = run_examples(
        st.lists(cases(), min_size=4, max_size=16).map(lambda subscribed: [*subscribed, subscribed[0]]),
        st.lists(st.one_of(changes(), changes(), changes(), cases(), st.just(HUB)), max_size=6),
    )
    assert "joined" in labels


@pytest.mark.slow
@pytest.mark.hypothesis
def test_notifications_agree_with_full_reevaluation_for_every_spelling_of_a_constant():
    """`1` and `01` are one term in the store, and numbers, dates and language tags have many spellings."""
    labels = run_examples(
        st.lists(constant_cases, min_size=8, max_size=24),
        st.lists(changes(constants), min_size=4, max_size=10),
    )
    assert "joined" in labels


def test_notifications_agree_with_full_reevaluation_for_graph_variable_around_a_sub_select():
    """Oxigraph leaves the variable unbound unless something else binds it."""
    judged = CheckedCore(CoverageCounts())
    inner = "{ SELECT DISTINCT * { ?s :p ?o } } OPTIONAL { ?s :q ?s }"
    judged.take(Query(f"PREFIX : <http://example.org/> SELECT * {{ GRAPH ?g {{ {inner} }} }}"))
    for text in (
        "INSERT DATA { GRAPH :h { :m :p 'x' } }",
        "INSERT DATA { GRAPH :h { :m :q :m } }",
        "CLEAR ALL",
    ):
        judged.take(Update(f"PREFIX : <http://example.org/> {text}"))
    judged.store.close()
