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
        ("CONSTRUCT { ?x a e:C } WHERE {\n?x e:p ?y\nFILTER(?y > 1) }", 5, "trigger"),
        ("CONSTRUCT { ?x a e:C } WHERE { ?x e:p ?y OPTIONAL { ?y e:p ?z } }", 3, "OPTIONAL"),
        ("CONSTRUCT { ?x a e:C } WHERE { GRAPH ?g { ?x e:p ?y } }", 3, "GRAPH"),
        ("CONSTRUCT { ?x a e:C } WHERE { ?x e:p ?y }\nLIMIT 1", 4, "LIMIT"),
        ("CONSTRUCT { ?x a e:C }\nWHERE { ?x e:p+ ?y }", 4, "recursive"),
        ("CONSTRUCT { ?x a e:C } WHERE { ?x e:p <<( ?a ?b ?c )>> }", 3, "trigger"),
        ("CONSTRUCT { ?x a e:C } WHERE { << ?x e:p ?y >> e:q ?z }", 3, "trigger"),
        ("CONSTRUCT { e:a a e:C } WHERE {}", 3, "patterns"),
        ("CONSTRUCT { ?x e:q [] } WHERE { ?x e:p ?y }", 3, "blank"),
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
