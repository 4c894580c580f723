"""The check of settings that hand private data to other users."""

import pytest

from triplewire.broker.asgi import create_app
from triplewire.broker.config import load
from triplewire.broker.errors import ConfigError
from triplewire.broker.server.settings.checking import check_settings

ALARM = '[alarms.a]\nquery = "SELECT * { GRAPH <urn:private> { ?s <urn:p> ?v } }"\nkey = "s"\nwhen = "?v > 1"\n'
TRIGGER = '[triggers.a]\nupdate = "%s WHERE { GRAPH <urn:private> { ?s <urn:p> ?v } }"\n'
SUMMARY = '[summaries.a]\nquery = "CONSTRUCT { ?s <urn:q> ?v } WHERE { %s }"\n'
HISTORY = '[history.h]\nquery = "SELECT * { GRAPH <urn:private> { ?s <urn:p> ?v } }"\nkey = ["s"]\nvalue = "v"\n'
CLAUSE = "SERVICE h:h { [] h:key ?s ; h:max ?v }"
READER = '[clients.ann]\nscopes = ["query"]\nread = ["default", "urn:shared", "urn:triplewire:summary:a"]\n'
READERS_OF_THE_SOURCE = f"""{READER}groups = ["viewer"]
[groups.viewer]
read = ["urn:private"]
[groups.editor]
read = ["*"]
"""


def list_warnings(folder, settings, permissions):
    (folder / "permissions.toml").write_text(permissions)
    common = 'store.data = "data"\nsparql.prefixes.h = "urn:triplewire:history:"\n'
    (folder / "broker.toml").write_text(
        f'{common}[security]\nenabled = true\npermissions = "permissions.toml"\n{settings}'
    )
    return check_settings(load(folder / "broker.toml", environment={})).warnings


@pytest.mark.parametrize("graph", ["default", "<urn:shared>"])
def test_alarm_rule_with_a_graph_gets_a_warning_unless_its_readers_may_read_the_source(tmp_path, graph):
    settings = ALARM + f'graph = "{graph}"'
    (warning,) = list_warnings(tmp_path, settings, READER)
    assert "alarms.a" in warning
    assert "clients.ann" in warning
    assert not list_warnings(tmp_path, settings, READERS_OF_THE_SOURCE)


@pytest.mark.slow
@pytest.mark.parametrize(
    "section",
    [
        TRIGGER % "INSERT { ?s <urn:q> ?v }",
        TRIGGER % "WITH <urn:shared> INSERT { ?s <urn:q> ?v }",
        TRIGGER % "INSERT { GRAPH ?s { ?s <urn:q> ?v } }",
        TRIGGER.replace("WHERE {", "WHERE { GRAPH ?g { ?s a [] }") % "INSERT { GRAPH ?g { ?s <urn:q> ?v } }",
        SUMMARY % "GRAPH <urn:private> { ?s <urn:p> ?v }",
        HISTORY + SUMMARY % CLAUSE,
    ],
)
def test_copy_is_refused_unless_it_is_intended_or_its_readers_may_read_the_source(tmp_path, section):
    for setting in ("", 'reveals = ["default", "urn:other"]'):
        with pytest.raises(ConfigError, match=r"(triggers|summaries)\.a.*clients\.ann.*`reveals`"):
            list_warnings(tmp_path, section + setting, READER)
    for setting in ('reveals = ["urn:private"]', 'reveals = ["*"]'):
        assert not list_warnings(tmp_path, section + setting, READER)
    assert not list_warnings(tmp_path, section, READERS_OF_THE_SOURCE)


@pytest.mark.parametrize(
    "settings",
    [
        ALARM + 'graph = "<urn:private>"',
        TRIGGER % "WITH <urn:private> INSERT { ?s <urn:q> ?v }",
        TRIGGER.replace("<urn:private>", "?g") % "INSERT { GRAPH ?g { ?s <urn:q> ?v } }",
    ],
)
def test_data_that_stays_private_gets_no_warning(tmp_path, settings):
    assert not list_warnings(tmp_path, settings, READER)


@pytest.mark.parametrize("section", ["default", "anonymous", "groups.viewer"])
def test_each_kind_of_reader_counts(tmp_path, section):
    permissions = f'[{section}]\nscopes = ["subscribe"]\nread = ["default"]'
    with pytest.raises(ConfigError, match=rf"alarms\.a.*\[{section}\]"):
        list_warnings(tmp_path, ALARM.replace("<urn:private>", "?g"), permissions)


def test_alarm_rule_needs_a_graph_only_if_it_would_reveal_its_source(tmp_path):
    with pytest.raises(ConfigError, match="`graph`"):
        list_warnings(tmp_path, ALARM, READER)
    assert not list_warnings(tmp_path, ALARM, READERS_OF_THE_SOURCE)


def test_alarm_rule_needs_a_graph_if_a_host_application_grants_the_rights(tmp_path):
    path = tmp_path / "broker.toml"
    path.write_text(ALARM)
    create_app(path)
    with pytest.raises(ConfigError, match="`graph`"):
        create_app(path, authorize=lambda _: True)
    create_app(path, authorize=lambda _: True, alarms__a__graph="<urn:private>")


def test_inference_in_named_graphs_must_be_intended_if_a_host_application_grants_the_rights():
    settings = {"inference__rules": ["rdfs-plus"], "inference__graphs": ["urn:tenant:*"]}
    with pytest.raises(ConfigError, match=r"inference\.graphs.*`authorize`"):
        create_app(authorize=lambda _: True, **settings)
    create_app(authorize=lambda _: True, inference__reveals=["default"], **settings)


@pytest.mark.parametrize("section", [TRIGGER % "INSERT { ?s <urn:q> ?v }", HISTORY + SUMMARY % CLAUSE])
def test_copy_must_be_intended_if_a_host_application_grants_the_rights(tmp_path, section):
    path = tmp_path / "broker.toml"
    section = 'store.data = "data"\nsparql.prefixes.h = "urn:triplewire:history:"\n' + section
    path.write_text(section)
    with pytest.raises(ConfigError, match="`reveals`"):
        create_app(path, authorize=lambda _: True)
    path.write_text(section + 'reveals = ["urn:private"]')
    create_app(path, authorize=lambda _: True)


@pytest.mark.parametrize(
    ("pattern", "source"),
    [("?s <urn:p> ?v", "default"), ("{ SELECT (SUM(?n) AS ?v) { GRAPH ?g { [] <urn:p> ?n } } }", "*")],
)
def test_trigger_that_writes_the_graph_that_it_reads_cannot_bring_other_data_along(tmp_path, pattern, source):
    update = f"INSERT {{ GRAPH ?g {{ ?s <urn:q> ?v }} }} WHERE {{ GRAPH ?g {{ ?s a [] }} {pattern} }}"
    trigger = f'[triggers.a]\nupdate = "{update}"\n'
    tenant = '[clients.ann]\nscopes = ["query"]\nread = ["urn:tenant"]'
    with pytest.raises(ConfigError, match=r"triggers\.a.*clients\.ann"):
        list_warnings(tmp_path, trigger, tenant)
    assert not list_warnings(tmp_path, trigger + f'reveals = ["{source}"]', tenant)


@pytest.mark.parametrize("graph", ["urn:tenant:1", "self"])
def test_inference_is_refused_if_it_can_show_the_default_graph_to_a_client_that_may_not_read_it(tmp_path, graph):
    settings = '[inference]\nrules = ["rdfs-plus"]\ngraphs = ["urn:tenant:*", "self"]\n'
    reader = '[clients.ann]\nscopes = ["query"]\nread = [%s]\n'
    with pytest.raises(ConfigError, match=r"inference\.graphs.*\[clients\.ann\]"):
        list_warnings(tmp_path, settings, reader % f'"{graph}"')
    assert not list_warnings(tmp_path, settings + 'reveals = ["default"]', reader % f'"{graph}"')
    assert not list_warnings(tmp_path, settings, reader % f'"{graph}", "default"')
    assert not list_warnings(tmp_path, settings, reader % '"urn:other"')
