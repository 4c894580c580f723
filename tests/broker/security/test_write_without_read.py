"""A client that may write a graph but not read it cannot use it in a WHERE clause, and learns nothing about it."""

from __future__ import annotations

import pytest

from triplewire.broker.errors import Conflict, Forbidden
from triplewire.broker.model import Query, Update
from triplewire.broker.rights import DEFAULT_GRAPH, Rights
from triplewire.broker.security.permissions import Permissions

DEFAULT_ONLY = frozenset({DEFAULT_GRAPH})
WRITER = Rights(frozenset(), frozenset(), DEFAULT_ONLY)
READER_AND_WRITER = Rights(DEFAULT_ONLY, frozenset(), DEFAULT_ONLY)


def test_permissions_warn_only_of_the_client_that_cannot_read_what_it_writes(tmp_path):
    path = tmp_path / "permissions.toml"
    path.write_text(
        '[groups.readers]\nread = ["default"]\n'
        '[clients.blind]\nscopes = ["update"]\nwrite = ["default"]\n'
        '[clients.member]\nscopes = ["update"]\nwrite = ["default"]\ngroups = ["readers"]\n'
        '[clients.appender]\nscopes = ["update"]\nappend = ["default"]\n'
    )
    (warning,) = Permissions(path).warnings
    assert "clients.blind.write" in warning


@pytest.mark.parametrize(
    "text",
    [
        "DELETE WHERE { <urn:s> <urn:v> ?old } ; INSERT DATA { <urn:s> <urn:v> 2 }",
        "DELETE { <urn:s> <urn:v> ?old } INSERT { <urn:s> <urn:v> 2 } WHERE { OPTIONAL { <urn:s> <urn:v> ?old } }",
        "INSERT { <urn:s> <urn:v> 2 } WHERE { FILTER NOT EXISTS { <urn:s> <urn:v> [] } }",
        "INSERT { <urn:s> <urn:v> 2 } WHERE { SELECT (COUNT(*) AS ?n) { ?s ?p ?o } HAVING(COUNT(*) = 0) }",
        "INSERT { <urn:s> <urn:v> 2 } WHERE { OPTIONAL { GRAPH <urn:g> { ?s ?p ?o } } }",
        "INSERT { <urn:s> <urn:v> 2 } USING <urn:g> WHERE { OPTIONAL { ?s ?p ?o } }",
        "WITH <urn:g> INSERT { <urn:s> <urn:v> 2 } WHERE { OPTIONAL { ?s ?p ?o } }",
        "DELETE { GRAPH ?g { <urn:s> <urn:v> ?o } } INSERT { GRAPH ?g { <urn:s> <urn:v> 2 } } "
        "WHERE { VALUES ?g { <urn:g> } OPTIONAL { GRAPH ?g { <urn:s> <urn:v> ?o } } }",
        "INSERT { GRAPH ?g { <urn:s> <urn:v> 2 } } WHERE { BIND(<urn:g> AS ?g) OPTIONAL { GRAPH ?g { ?s ?p ?o } } }",
    ],
)
def test_update_that_would_read_a_write_only_graph_is_refused(memory, text):
    rights = Rights(frozenset(), frozenset(), DEFAULT_ONLY | {"urn:g"})
    memory.apply_update(Update("INSERT DATA { <urn:s> <urn:v> 1 }", rights=rights))
    for _ in range(3):  # a repeated shape can take a fast path
        with pytest.raises(Forbidden, match="`read`"):
            memory.apply_update(Update(text, rights=rights))
    assert memory.quad_count == 1


def test_updates_that_read_no_write_only_graph_apply(memory):
    rights = Rights(frozenset({"urn:g"}), frozenset(), DEFAULT_ONLY)
    memory.apply_update(Update("INSERT DATA { <urn:s> <urn:v> 1, 2 GRAPH <urn:g> { <urn:s> <urn:v> 1 } }"))
    for text in (
        "DELETE { ?s ?p ?o } WHERE { GRAPH <urn:g> { ?s ?p ?o } }",
        "DELETE DATA { <urn:s> <urn:v> 2 }",
        "INSERT { <urn:s> <urn:v> ?n } WHERE { BIND(3 AS ?n) }",
    ):
        memory.apply_update(Update(text, rights=rights))
    assert [value.value for (value,) in memory.evaluate(Query("SELECT ?o { ?s ?p ?o }")).rows] == ["3"]


@pytest.mark.parametrize(
    "text",
    [
        "INSERT { GRAPH <urn:g> { <urn:s> <urn:v> 2 } } WHERE { FILTER NOT EXISTS { GRAPH <urn:g> { ?s ?p ?o } } }",
        "INSERT { GRAPH ?g { <urn:s> <urn:v> 2 } } WHERE { VALUES ?g { <urn:g> } MINUS { GRAPH ?g { ?s ?p ?o } } }",
        "WITH <urn:g> INSERT { <urn:s> <urn:v> 2 } WHERE { FILTER NOT EXISTS { <urn:s> <urn:v> ?o } }",
        "INSERT { <urn:s> <urn:v> 2 } WHERE { FILTER NOT EXISTS { <urn:s> <urn:v> ?o } }",
    ],
)
def test_guard_in_an_append_only_graph_is_refused(memory, text):
    rights = Rights(frozenset(), DEFAULT_ONLY | {"urn:g"}, frozenset())
    for _ in range(3):  # a repeated shape can take a fast path
        with pytest.raises(Forbidden, match="`read`"):
            memory.apply_update(Update(text, rights=rights))
    assert memory.quad_count == 0


@pytest.mark.parametrize(
    ("text", "quad_count"),
    [
        ("INSERT { ?s ?p ?o } WHERE { GRAPH <urn:read> { ?s ?p ?o } }", 2),
        ("INSERT { GRAPH ?to { ?s ?p ?o } } WHERE { VALUES ?to { <urn:write> } GRAPH ?g { ?s ?p ?o } }", 2),
        ("DELETE { GRAPH ?g { ?s ?p ?o } } WHERE { GRAPH ?g { ?s ?p ?o } FILTER(?g != <urn:write>) }", 0),
        ("DELETE { GRAPH ?g { ?s ?p ?o } } WHERE { { ?s ?p ?o } UNION { GRAPH ?g { ?s ?p ?o } } }", 0),
    ],
)
def test_client_with_unreadable_graphs_can_use_its_readable_one(memory, text, quad_count):
    rights = Rights(frozenset({"urn:read"}), DEFAULT_ONLY, frozenset({"urn:read", "urn:write"}))
    memory.apply_update(Update("INSERT DATA { GRAPH <urn:read> { <urn:s> <urn:v> 1 } }"))
    memory.apply_update(Update(text, rights=rights))
    assert memory.quad_count == quad_count


def test_replacement_leaves_one_value_with_the_right_to_read(memory):
    for value in range(3):
        text = f"DELETE WHERE {{ <urn:s> <urn:v> ?old }} ; INSERT DATA {{ <urn:s> <urn:v> {value} }}"
        memory.apply_update(Update(text, rights=READER_AND_WRITER))
    assert memory.quad_count == 1


def test_must_change_does_not_reveal_an_unreadable_triple(memory):
    text = "INSERT DATA { <urn:s> <urn:v> 1 }"
    for _ in range(2):
        memory.apply_update(Update(text, rights=WRITER, must_change=True))
    with pytest.raises(Conflict):
        memory.apply_update(Update(text, rights=READER_AND_WRITER, must_change=True))


@pytest.mark.parametrize(
    "text", ["INSERT DATA { <urn:s> <urn:v> 1 }", "INSERT { ?s <urn:v> 2 } WHERE { ?s <urn:none> [] }"]
)
def test_must_change_still_refuses_if_the_unreadable_graph_is_another_one(memory, text):
    rights = Rights(DEFAULT_ONLY, frozenset({"urn:audit"}), DEFAULT_ONLY)
    memory.apply_update(Update("INSERT DATA { <urn:s> <urn:v> 1 }"))
    with pytest.raises(Conflict):
        memory.apply_update(Update(text, rights=rights, must_change=True))


REGISTER = "INSERT DATA { GRAPH <urn:register> { <urn:d> <urn:in> <urn:g> } GRAPH <urn:g> { <urn:d> <urn:v> 1 } }"
REPLACE = "DELETE { GRAPH ?g { <urn:d> <urn:v> ?old } } INSERT { GRAPH %s { <urn:d> <urn:v> 2 } } WHERE { %s }"
LOOKUP = "GRAPH <urn:register> { <urn:d> <urn:in> ?g }"
OLD_VALUE = "OPTIONAL { GRAPH ?g { <urn:d> <urn:v> ?old } }"


@pytest.mark.parametrize("writable_graphs", [frozenset({"urn:g"}), None])
@pytest.mark.parametrize(
    "text",
    [
        REPLACE % ("?g", f"{LOOKUP} {OLD_VALUE}"),
        REPLACE % ("?g", f"{LOOKUP} GRAPH ?g {{ <urn:d> <urn:v> ?old }}"),
        REPLACE % ("?g", f"BIND(IRI('urn:g') AS ?g) {OLD_VALUE}"),
        REPLACE % ("?g", f"{{ SELECT (IRI('urn:g') AS ?g) {{}} }} {OLD_VALUE}"),
        REPLACE % ("<urn:g>", OLD_VALUE),
    ],
)
def test_update_whose_variable_can_stand_for_its_write_only_target_is_refused(memory, text, writable_graphs):
    memory.apply_update(Update(REGISTER))
    for _ in range(3):  # a repeated shape can take a fast path
        with pytest.raises(Forbidden, match="`read`"):
            memory.apply_update(Update(text, rights=Rights(frozenset({"urn:register"}), frozenset(), writable_graphs)))
    assert memory.quad_count == 2


@pytest.mark.parametrize(
    "text",
    [
        REPLACE % ("?g", "GRAPH ?g { <urn:d> <urn:v> ?old }"),
        REPLACE % ("?g", f"VALUES ?g {{ <urn:g> }} {OLD_VALUE}"),
        (REPLACE % ("?g", f"{LOOKUP} {OLD_VALUE}")).replace(
            "WHERE", "USING NAMED <urn:g> USING NAMED <urn:register> WHERE"
        ),
    ],
)
def test_variable_that_stands_only_for_readable_graphs_is_allowed(memory, text):
    memory.apply_update(Update(REGISTER))
    rights = Rights(frozenset({"urn:register", "urn:g"}), frozenset(), frozenset({"urn:g", "urn:write-only"}))
    memory.apply_update(Update(text, rights=rights))
    assert [value.value for (value,) in memory.evaluate(Query("SELECT ?o { GRAPH ?g { ?s <urn:v> ?o } }")).rows] == [
        "2"
    ]
