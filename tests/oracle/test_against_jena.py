"""The broker's results equal those of Apache Jena, which shares no code with Oxigraph."""

from __future__ import annotations

import os
import re
import secrets
from contextlib import closing
from itertools import islice
from random import Random

import pytest
from hypothesis import settings
from oracle.building import PROLOGUE, draw_dataset
from oracle.comparison import TOLERANCES, Comparison
from oracle.operations import Query, draw_select
from support.examples import examples
from support.running import RunningBroker

pytestmark = pytest.mark.slow

SEED_VARIABLE = "TRIPLEWIRE_ORACLE_SEED"
MAX_REPORTED_DIFFERENCES = 20
MEAN_IN_FAHRENHEIT = """SELECT ?room (AVG(?celsius) * 1.8 + 32 AS ?fahrenheit) { ?sensor :in ?room ; :celsius ?celsius }
GROUP BY ?room HAVING(AVG(?celsius) * 1.8 + 32 > 86)"""
CONVERT_TO_CELSIUS = """DELETE { ?sensor :fahrenheit ?fahrenheit } INSERT { ?sensor :celsius ?celsius }
WHERE { ?sensor :fahrenheit ?fahrenheit BIND((?fahrenheit - 32) * (5 / 9) AS ?celsius) }"""
RECORD_HOT_ROOMS = f"INSERT {{ ?room :wasHot ?fahrenheit }} WHERE {{ {MEAN_IN_FAHRENHEIT} }}"
WITHHOLD_FIGURES = """
from triplewire.broker.store.figure_supply import FigureReader
FigureReader.read = lambda *arguments: None
"""
PLAN_AS_IF_LARGE = """
from triplewire.broker.sparql.joins import query, scan_chains
from triplewire.broker.sparql.top_rows import evaluation, planning
query._MIN_RANKED_ROWS = dict.fromkeys(query._MIN_RANKED_ROWS, 0)
scan_chains._MIN_ROWS = planning._MIN_ROWS_PER_TOP_ROW = 0
evaluation._SAMPLED_SHARE, evaluation._MIN_SAMPLED_ROWS_WITHIN_BOUND = 0.3, 1
"""


@pytest.fixture(scope="module")
def broker(request, tmp_path_factory):
    """A broker. With the parameter "without figures", it leaves the order of joins to Oxigraph.

    With "as if large", it has the disk engine, and plans rankings and hash joins as it would for a large dataset.
    """
    folder = tmp_path_factory.mktemp("hook")
    options = []
    if getattr(request, "param", "") == "without figures":
        (folder / "sitecustomize.py").write_text(WITHHOLD_FIGURES)
    elif getattr(request, "param", "") == "as if large":
        (folder / "sitecustomize.py").write_text(PLAN_AS_IF_LARGE)
        options = ["--data", str(tmp_path_factory.mktemp("data")), "--set", "store.engine=disk"]
    # On a busy machine, the default would move ordinary subscriptions to the background.
    running = RunningBroker.start(
        "--set", "scheduler.evaluation_s=10", *options, env={"PYTHONPATH": str(folder)}, memory=not options
    )
    yield running
    assert running.stop() == 0


@pytest.mark.hypothesis
@pytest.mark.timeout(3600)
@pytest.mark.parametrize("broker", ["with figures", "without figures", "as if large"], indirect=True)
def test_generated_requests_give_jenas_results(broker, jena):
    seed = int(os.environ.get(SEED_VARIABLE) or (0 if settings.default.derandomize else secrets.randbelow(10**9)))
    reports = []

    with closing(Comparison(broker, jena)) as comparison:
        counts = comparison.counts
        while (cases := counts["query"] + counts["update"] + counts["subscription"]) < examples(5000):
            comparison.run_scenario(seed)
            reports += [f"{SEED_VARIABLE}={seed}: {text}" for text in comparison.differences[len(reports) :]]
            seed += 1
            if len(reports) >= MAX_REPORTED_DIFFERENCES:
                break

    print(dict(counts))
    assert not reports, "\n\n".join(sorted(reports, key=len))
    if cases >= 1000:  # the generator has not degenerated into requests that prove nothing
        assert counts["undetermined"] < cases / 20
        assert counts["results with rows"] > counts["results"] / 2


@pytest.mark.parametrize("broker", ["as if large"], indirect=True)
def test_generated_rankings_give_jenas_results(broker, jena):
    random = Random(0)
    queries = (draw_select(random) for _ in range(100_000))
    with closing(Comparison(broker, jena)) as comparison:
        comparison.load(draw_dataset(random))
        for number, query in enumerate(islice((query for query in queries if "LIMIT" in query.text), 300)):
            comparison.query(query)
            if number % 10 == 0:
                comparison.subscribe(query)
        comparison.update("DELETE WHERE { ?observation :by :sensor0 ; ?p ?o }")
    assert not comparison.differences, "\n\n".join(comparison.differences)
    assert comparison.counts["results with rows"] > 150


RARE_FORMS = {
    "column in HAVING": r"HAVING[^{}]*\?(integer|decimal)\d",
    "Jena's functions": "afn:",
    "sum of strings": r'\+ "-" \+|"#" \+',
    "alternative": r"\w\|[:^]",
    "alternative in a merge": r"FROM :\w+ FROM :.*\w\|[:^]",
    "negated set": r" !\(?\^?:",
    "MINUS in GRAPH": r"WHERE \{ GRAPH \?.* MINUS",
    "MINUS in EXISTS": r"EXISTS \{[^{}]*(OPTIONAL \{[^{}]*\} *)*MINUS",
}


@pytest.mark.parametrize("form", RARE_FORMS)
def test_generated_queries_with_rare_forms_give_jenas_results(broker, jena, form):
    random = Random(0)
    queries = (draw_select(random) for _ in range(100_000))
    with closing(Comparison(broker, jena)) as comparison:
        comparison.load(draw_dataset(random))
        for query in islice((query for query in queries if re.search(RARE_FORMS[form], query.text)), 40):
            comparison.query(query)
            comparison.subscribe(query)
        for update in ("DELETE WHERE { :sensor0 ?p ?o }", "INSERT { :sensor0 ?p ?o } WHERE { :sensor1 ?p ?o }"):
            comparison.update(update)
    assert not comparison.differences, "\n\n".join(comparison.differences)
    assert comparison.counts["results with rows"] > 20


def test_trigger_and_subscription_with_decimal_arithmetic_give_jenas_results(jena, tmp_path):
    config = tmp_path / "broker.toml"
    triggers = {"convert": CONVERT_TO_CELSIUS, "record": RECORD_HOT_ROOMS}
    config.write_text(
        "".join(f'[triggers.{name}]\nupdate = """{PROLOGUE}{text}"""\n' for name, text in triggers.items())
    )
    readings = [":celsius 35", ":celsius 35", ":celsius 36", ":fahrenheit 70.5", ":fahrenheit 32", ":fahrenheit 140.1"]
    broker = RunningBroker.start("--config", str(config), "--set", "scheduler.evaluation_s=10")

    try:
        with closing(Comparison(broker, jena)) as comparison:
            comparison.load("")
            comparison.subscribe(Query(MEAN_IN_FAHRENHEIT))
            for number, reading in enumerate(readings):
                update = f"INSERT DATA {{ :sensor{number} :in :attic ; {reading} }}"
                assert comparison.update(update, triggered=" ; ".join(triggers.values())), comparison.differences
    finally:
        broker.stop()

    assert not comparison.differences
    assert len(jena.query("SELECT * { :attic :wasHot ?fahrenheit }").rows) == 4


@pytest.mark.parametrize("name", TOLERANCES)
def test_each_tolerance_is_needed_for_its_example(broker, jena, name):
    tolerance = TOLERANCES[name]

    def find_differences(tolerances):
        with closing(Comparison(broker, jena, tolerances)) as comparison:
            comparison.load(tolerance.get("data", ""))
            comparison.query(Query(tolerance["example"]))
            return comparison.differences

    assert len(tolerance.keys() & {"standard", "manual", "jena"}) == 1
    assert not find_differences(TOLERANCES)
    assert find_differences(TOLERANCES.keys() - {name})
