"""The W3C's tests of the RDFS entailment regime, against a broker with the rules `rdfs-plus`."""

from __future__ import annotations

import contextlib

import pytest
from pyoxigraph import NamedNode
from support.running import RunningBroker

from w3c.endpoints import HttpEndpoint
from w3c.manifests import MF, manifests
from w3c.results import ResultsDiffer, assert_same_results, read_expected

pytestmark = [pytest.mark.slow, pytest.mark.needs_data("w3c")]

REGIME_PROPERTY = "http://www.w3.org/ns/sparql-service-description#entailmentRegime"
RDFS_REGIME = NamedNode("http://www.w3.org/ns/entailment/RDFS")
# The rules of RDF 1.1 Semantics that `rdfs-plus` leaves out, by the tests that need them.
MISSING_RULES = {
    "paper-sparqldl-Q1-rdfs": "rdfs10",
    "rdfs05": "rdfs10",
    "rdfs11": "rdfs6",
    "sparqldl-02": "rdfs10",
    "sparqldl-03": "rdfs10",
}
# Those rules, combined with the axioms that say what is a class or a property.
REFLEXIVE_RULES = """
    CONSTRUCT { ?c rdfs:subClassOf ?c } WHERE { ?x a ?c }
    CONSTRUCT { ?q rdfs:subPropertyOf ?q } WHERE { ?p rdfs:subPropertyOf ?q }
"""


def list_rdfs_cases():
    (manifest,) = manifests("sparql11/entailment/manifest.ttl")
    for test in manifest.tests():
        regimes = manifest.first_object(manifest.first_object(test, MF + "action"), REGIME_PROPERTY)
        if RDFS_REGIME in {regimes, *manifest.items(regimes)}:
            yield manifest.case(test)


def find_failing_cases(cases, *rules):
    broker, failing = RunningBroker.start(f"--set=inference.rules={','.join(rules)}"), set()
    try:
        with contextlib.closing(HttpEndpoint(broker.http)) as gate:
            for case in cases:
                gate.load_dataset(case.data)
                try:
                    results = gate.query(case.based_text, "application/sparql-results+json")
                    assert_same_results(results, read_expected(case.result))
                except ResultsDiffer:
                    failing.add(case.name.rpartition("/")[2])
    finally:
        broker.stop()
    return failing


def test_only_the_listed_cases_fail():
    cases = list(list_rdfs_cases())
    assert len(cases) == 36
    assert find_failing_cases(cases, "rdfs-plus") == set(MISSING_RULES)


def test_all_cases_pass_with_the_missing_rules(tmp_path):
    (tmp_path / "reflexive.rq").write_text(REFLEXIVE_RULES)
    assert not find_failing_cases(list_rdfs_cases(), "rdfs-plus", str(tmp_path / "reflexive.rq"))
