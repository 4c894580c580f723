"""Reading rule files, and the errors for invalid ones."""

from __future__ import annotations

import pytest
from support.automation import AutomatedBroker

from triplewire.broker.errors import ConfigError

VALID_RULE = "PREFIX e: <http://example.org/>\nconstruct { ?x a e:Used } WHERE { [] e:uses ?x } # CONSTRUCT\n"


def test_rules_share_declarations_and_may_match_blank_nodes(tmp_path):
    path = tmp_path / "site.rq"
    path.write_text(VALID_RULE + "BASE <http://example.org/>\nCONSTRUCT { ?x <says> 'FILTER' } { ?x a e:Used }")
    with AutomatedBroker(inference={"rules": [str(path)]}) as broker:
        broker.update("INSERT DATA { :a :uses :b, 1 }")
        assert broker.select("SELECT ?x ?text { ?x :says ?text }") == ["b FILTER"]


@pytest.mark.parametrize(
    ("rule", "line", "hint"),
    [
        ("CONSTRUCT { ?x a e:C } WHERE {\n?x e:p ?y\nFILTER(?y > NOW()) }", 5, "NOW.*trigger"),
        ("CONSTRUCT { ?x e:q ?z } WHERE { ?x e:p ?y\nBIND(rand() AS ?z) }", 4, "RAND.*trigger"),
        ("CONSTRUCT { ?x e:q ?z } WHERE { ?x e:p ?y BIND(UUID() AS ?z) }", 3, "UUID.*IRI"),
        ("CONSTRUCT { ?x e:q ?n } WHERE { SELECT ?x (SAMPLE(?y) AS ?n) { ?x e:p ?y } GROUP BY ?x }", 3, "SAMPLE.*MIN"),
        ("CONSTRUCT { ?x e:q ?n } WHERE { SELECT ?x (COUNT(*) AS ?n) { ?x e:q ?y } GROUP BY ?x }", 3, "total"),
        ("CONSTRUCT { ?x e:q ?n } WHERE { SELECT ?x (SUM(?z) AS ?n) { ?x e:p ?y } GROUP BY ?x }", 3, r"\?z"),
        (
            "CONSTRUCT { ?x e:q ?n } WHERE { SELECT ?x (COUNT(*) AS ?n) { ?x e:p ?y . ?z e:q ?y } GROUP BY ?x }",
            3,
            "link",
        ),
        ("CONSTRUCT { ?x e:q 1 } WHERE { ?x e:p ?y FILTER EXISTS { SELECT ?z { ?z e:p ?y } } }", 3, r"\?y"),
        ("CONSTRUCT { ?x e:q 1 } WHERE { ?x e:p ?y } GROUP BY ?x", 3, "SELECT"),
        ("CONSTRUCT { ?x a e:C } WHERE { ?x e:p ?y FILTER NOT EXISTS { [] a e:C } }", 3, "negation"),
        ("CONSTRUCT { ?x e:q ?y } WHERE { ?x e:p ?y FILTER NOT EXISTS { ?x e:q ?z FILTER(?z < ?y) } }", 3, "negation"),
        ("CONSTRUCT { ?x a e:C } WHERE { ?x e:p ?y FILTER(?z > 1) }", 3, r"\?z.*spelling"),
        ("CONSTRUCT { ?x a e:C } WHERE { ?x e:p ?y FILTER REGEX(?y, '(') }", 3, "REGEX"),
        ("CONSTRUCT { ?x a e:C } WHERE { ?x e:p ?y\nFILTER(e:unknown(?y)) }", 4, "unknown"),
        ("CONSTRUCT { ?x a e:C } WHERE { ?x e:p ?y FILTER EXISTS { BIND(1 AS ?y) } }", 3, r"\?y"),
        ("CONSTRUCT { ?x a e:C } WHERE { ?x " + "(e:p|e:q)/" * 10 + "e:p ?y }", 3, "combinations"),
        ("CONSTRUCT { ?x a e:C } WHERE { ?x e:p ?y MINUS { ?y a e:C } }", 3, "negation.*COUNT"),
        ("CONSTRUCT { ?x e:uses ?y } WHERE { ?x e:p ?y FILTER NOT EXISTS { ?x a e:Used } }", 3, "negation.*line 2"),
        ("CONSTRUCT { ?x e:q ?y } WHERE { ?x e:p ?y FILTER NOT EXISTS { ?x e:p/e:q+ ?y } }", 3, "negation"),
        ("CONSTRUCT { ?x e:q ?y } WHERE { ?x e:p ?y FILTER(?y = 1 || EXISTS { ?y e:q ?x }) }", 3, "negation"),
        ("CONSTRUCT { ?x a e:C } WHERE { ?x e:p ?y OPTIONAL { ?y a e:C } }", 3, "negation"),
        ("CONSTRUCT { ?x a e:C } WHERE { GRAPH ?g { ?x e:p ?y } }", 3, "GRAPH"),
        ("CONSTRUCT { ?x a e:C } WHERE { ?x e:p ?y }\nLIMIT 1", 4, "LIMIT"),
        ("CONSTRUCT { ?x a e:C } WHERE { ?x e:p <<( ?a ?b ?c )>> }", 3, "trigger"),
        ("CONSTRUCT { ?x a e:C } WHERE { << ?x e:p ?y >> e:q ?z }", 3, "trigger"),
        ("CONSTRUCT { e:a a e:C } WHERE {}", 3, "patterns"),
        ("CONSTRUCT { ?x e:q ?z } WHERE { ?x e:p ?y }", 3, r"\?z"),
        ("CONSTRUCT { ?x a e:C }\nWHERE { ?x other:p ?y }", 4, "other"),
        ("CONSTRUCT { ?x a e:C }\nWHERE { ?x e:p ?y\n", 4, "}"),
        ("PREFIX f: <urn:f>\nSELECT * { ?x e:p ?y }", 4, "CONSTRUCT"),
    ],
)
def test_invalid_rule_is_reported_with_file_and_line(tmp_path, rule, line, hint):
    path = tmp_path / "site.rq"
    path.write_text(VALID_RULE + rule)
    with pytest.raises(ConfigError, match=rf"site\.rq, line {line}: .*{hint}"):
        AutomatedBroker(inference={"rules": ["rdfs-plus", str(path)]})


@pytest.mark.parametrize(
    ("settings", "hint"),
    [
        ({"inference": {"rules": ["rdfs"]}}, "rdfs-plus"),
        ({"sparql": {"union_default_graph": True}}, "union_default_graph"),
        (
            {"store": dict.fromkeys(["query_endpoint", "update_endpoint"], "http://127.0.0.1/")},
            "query_endpoint",
        ),
    ],
)
def test_unusable_settings_are_refused(settings, hint):
    with pytest.raises(ConfigError, match=rf"inference\.rules.*{hint}"):
        AutomatedBroker(**{"inference": {"rules": ["rdfs-plus"]}} | settings)
