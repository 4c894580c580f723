"""The check of a profile warns of language tags that cannot match."""

from __future__ import annotations

import json

import pytest

from triplewire.jsap.check import check


@pytest.mark.parametrize(
    ("condition", "count"),
    [('"en-GB" = LANG(?o)', 1), ("LANG(?o) IN ('de', 'DE')", 1), ('LANG(?o) = "de"', 0), ('UCASE(LANG(?o)) = "DE"', 0)],
)
def test_comparison_with_capitals_gets_a_warning(tmp_path, condition, count):
    where = f"WHERE {{ ?s ?p ?o FILTER({condition}) }}"
    profile = {
        "queries": {"Q": {"sparql": f"ASK {where}"}},
        "updates": {"U": {"sparql": f"DELETE {{ ?s ?p ?o }} {where}"}},
    }
    path = tmp_path / "labels.jsap"
    path.write_text(json.dumps(profile))
    assert [problem.severity for problem in check(path) if problem.path.endswith(".sparql")] == ["warning"] * 2 * count
