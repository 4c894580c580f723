"""A client that may write a graph but not read it gets warnings, and learns nothing about the graph."""

from __future__ import annotations

import pytest

from triplewire.broker.errors import Conflict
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


@pytest.mark.parametrize(("rights", "value_count", "warning_count"), [(WRITER, 3, 1), (READER_AND_WRITER, 1, 0)])
def test_replacement_applies_and_is_logged_once(memory, caplog, rights, value_count, warning_count):
    for value in range(3):
        text = f"DELETE WHERE {{ <urn:s> <urn:v> ?old }} ; INSERT DATA {{ <urn:s> <urn:v> {value} }}"
        memory.apply_update(Update(text, rights=rights))
    assert len(memory.evaluate(Query("SELECT * { ?s ?p ?o }")).rows) == value_count
    assert [record.levelname for record in caplog.records].count("WARNING") == warning_count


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
