"""The updates that can be triggers, compared with Oxigraph, and the errors for those that cannot."""

from __future__ import annotations

import json

import pytest
from pyoxigraph import Store
from support.automation import PREFIXES, AutomatedBroker

from triplewire.broker.config import Config, build_section
from triplewire.broker.config.problems import ProblemCollector
from triplewire.broker.errors import InvalidSetting
from triplewire.broker.model import ClockTick
from triplewire.broker.model.derived_graphs import HANDLED_GRAPH
from triplewire.broker.server.parts.automation import AutomationPart
from triplewire.broker.server.parts.section_digests import SectionDigests

DATA = "INSERT DATA { :a :p 1, 2 ; :q :b . [] :p 3 GRAPH :g { :c :p 4 } GRAPH :h { :c :q 5 } }"


@pytest.mark.parametrize(
    "update",
    [
        "DELETE WHERE { ?s :p ?o }",
        "INSERT { :a :r 01 } WHERE { :a :q [] }",
        "INSERT { :a :r 1 } WHERE {}",
        "INSERT { ?s :r ?b . ?o :r ?s } WHERE { ?s :p ?o OPTIONAL { ?s :q ?b } }",
        "INSERT { ?s :sum ?n } WHERE { SELECT ?s (SUM(?o) AS ?n) { ?s :p ?o } GROUP BY ?s }",
        "WITH :g DELETE { ?s :p ?o } INSERT { ?s :r ?o } WHERE { ?s :p ?o }",
        "WITH :g INSERT { ?s :r ?v } WHERE { ?s :p ?o GRAPH :h { ?s :q ?v } }",
        "INSERT { ?s :r ?g } USING :g USING NAMED :h WHERE { ?s :p ?o GRAPH ?g { ?s ?p ?v } }",
        (
            "INSERT { ?t :r ?o } WHERE { ?s :p ?o . BIND((IF(RAND() < 2, ?s, 0)) AS ?row0) . BIND(?row0 AS ?t) "
            "FILTER(?o > 1) }"
        ),
        "INSERT { ?s :r ?x } WHERE { ?s :p ?o OPTIONAL { ?s :q ?b } BIND(COALESCE(?b, isIRI(UUID())) AS ?x)}",
        "INSERT { ?s :r ?x } WHERE { ?s :p ?o BIND(NOW() - 'PT1H'^^xsd:duration > NOW() AS ?x) }",
        "BASE <http://b.example/> INSERT { ?s :r ?x } WHERE { ?s :p ?o BIND(IRI(STR(FLOOR(RAND()))) AS ?x) }",
    ],
)
def test_trigger_changes_what_the_update_changes_in_oxigraph(update):
    with AutomatedBroker(triggers={"t": {"update": update}}) as broker:
        broker.core.end_term()
        broker.update(f"DROP ALL ; {DATA}")
        expected = Store()
        expected.extend(broker.quads)
        expected.update(update, prefixes=PREFIXES)
        assert broker.quads != set(expected)
        broker.core.start_term()
        broker.execute(ClockTick())
        assert {quad for quad in broker.quads if quad.graph_name != HANDLED_GRAPH} == set(expected)


@pytest.mark.parametrize(
    ("update", "line", "hint"),
    [
        ("INSERT DATA { :a :b :c }", 1, "WHERE"),
        ("CLEAR ALL", 1, "WHERE"),
        ("DELETE WHERE { ?s :p ?o } ; DELETE WHERE { ?s :q ?o }", 1, "another trigger"),
        ("INSERT { ?s :r 1 }\nWHERE { ?s other:p ?o }", 2, "other"),
        ("INSERT { ?s :r 1 } WHERE {\nSERVICE <urn:there> { ?s :p ?o } }", 2, "SERVICE"),
        ("INSERT { ?s :r 1 } WHERE { ?s :p ?o\n\nFILTER(RAND() < 0.5) }", 3, "RAND"),
        ("INSERT { ?s :r ?x } WHERE {\nBIND(UUID() AS ?x) ?s :p ?o }", 2, "UUID"),
        ("INSERT { ?s :r ?x } WHERE {\nBIND(NOW() AS ?x) ?s :p ?o }", 2, "NOW"),
        ("INSERT { ?s :r ?x } WHERE { ?s :p ?o BIND(NOW() AS ?x)\nFILTER(?o < ?x) }", 2, r"\?x"),
        (
            "INSERT { ?s :r ?x } WHERE { ?s :p ?o BIND(UUID() AS ?x) FILTER NOT EXISTS { ?s :r ?x } }",
            1,
            r"\?x",
        ),
        ("INSERT { ?s :r ?typo } WHERE { ?s :p ?o }", 1, r"\?typo"),
    ],
)
def test_invalid_trigger_is_reported_with_its_setting_and_line(update, line, hint):
    with pytest.raises(InvalidSetting, match=hint) as raised:
        AutomatedBroker(triggers={"t": {"update": update}})
    assert (raised.value.setting, raised.value.line_in_value) == ("triggers.t.update", line)


def test_trigger_can_come_from_a_jsap_file(tmp_path):
    update = {
        "sparql": "INSERT { ?s e:high ?o } WHERE { ?s e:p ?o FILTER(?o > ?limit) }",
        "forcedBindings": {"limit": {"type": "literal", "datatype": "xsd:integer"}},
    }
    path = tmp_path / "app.jsap"
    path.write_text(json.dumps({"namespaces": {"e": PREFIXES[""]}, "updates": {"MARK": update}}))
    trigger = {"jsap": str(path), "id": "MARK", "bindings": {"limit": "1"}}
    with AutomatedBroker(triggers={"t": trigger}) as broker:
        broker.update(DATA)
        assert broker.select("SELECT ?o { ?s :high ?o }") == ["2", "3"]
    for mistake in ({"id": "OTHER"}, {"id": ""}, {"bindings": {}}, {"update": "DELETE WHERE { ?s ?p ?o }"}):
        with pytest.raises(InvalidSetting, match=r"triggers\.t"):
            AutomatedBroker(triggers={"t": trigger | mistake})


@pytest.mark.parametrize(
    ("select", "warning_count"),
    [
        ("(SAMPLE(?o) AS ?v) { ?s ?p ?o }", 1),
        ("?v { ?s ?p ?v } LIMIT 1", 1),
        ("?v { ?s ?p ?v } ORDER BY ?v LIMIT 1", 0),
        ("(SUM(?o) AS ?v) { ?s ?p ?o }", 0),
    ],
)
def test_check_warns_of_solutions_that_the_data_does_not_decide(select, warning_count):
    update = f"INSERT {{ GRAPH <urn:g> {{ [] <urn:p> ?v }} }} WHERE {{ SELECT {select} }}"
    config, problems = build_section(Config, {"triggers": {"t": {"update": update}}}), ProblemCollector()
    AutomationPart.check(config, problems, SectionDigests(config))
    assert sum("triggers.t" in warning for warning in problems.warnings) == warning_count
