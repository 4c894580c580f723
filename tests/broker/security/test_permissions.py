"""Tests for the permissions file."""

from __future__ import annotations

import logging
from pathlib import Path

import pytest

from triplewire.broker.errors import ConfigError
from triplewire.broker.rights import ALL_RIGHTS, DEFAULT_GRAPH, GRANTABLE_SCOPES, NO_RIGHTS, Rights, Scope
from triplewire.broker.security.permissions import Permissions

EXAMPLE_FILE = Path(__file__).parents[3] / "conf" / "permissions.toml"
PUBLIC_GRAPH, MEASUREMENTS_GRAPH = "http://example.org/public", "http://example.org/measurements"


def write_file(path, text):
    path.write_text(text, encoding="utf-8")
    return path


@pytest.fixture
def permissions(tmp_path):
    """A function that loads a text as a permissions file."""
    return lambda text: Permissions(write_file(tmp_path / "permissions.toml", text))


def test_example_file_grants_what_its_comments_describe():
    permissions = Permissions(EXAMPLE_FILE)
    assert permissions.get_client_scopes_and_rights("anybody") == (
        {Scope.QUERY},
        Rights(frozenset({PUBLIC_GRAPH}), frozenset(), frozenset()),
    )
    scopes, rights = permissions.get_client_scopes_and_rights("thermometer-1")
    assert scopes == {Scope.UPDATE, Scope.PUBLISH}
    assert (
        rights.may_read(MEASUREMENTS_GRAPH),
        rights.may_append(MEASUREMENTS_GRAPH),
        rights.may_write(MEASUREMENTS_GRAPH),
    ) == (
        False,
        True,
        False,
    )
    assert (rights.may_publish("events"), rights.may_publish("other")) == (True, False)
    scopes, rights = permissions.get_client_scopes_and_rights("gateway")
    assert scopes == {Scope.QUERY, Scope.SUBSCRIBE, Scope.UPDATE, Scope.PUBLISH}
    assert rights.may_read(DEFAULT_GRAPH)
    assert rights.may_append(MEASUREMENTS_GRAPH)
    assert rights.may_append("http://example.org/commands")
    scopes, rights = permissions.get_client_scopes_and_rights("operator")
    assert scopes == GRANTABLE_SCOPES
    assert (rights.readable_graphs, rights.writable_graphs) == (None, None)
    assert rights.may_append("http://example.org/anything")
    assert [
        permissions.is_listed_for_registration(name) for name in ("gateway", "anybody", "sensors", "reporting")
    ] == [
        True,
        False,
        False,
        False,
    ]


def test_without_a_file_every_client_has_all_scopes_but_admin():
    permissions = Permissions(None)
    assert permissions.get_client_scopes_and_rights("anybody") == (GRANTABLE_SCOPES - {Scope.ADMIN}, ALL_RIGHTS)
    assert not permissions.is_listed_for_registration("anybody")
    assert permissions.reload()


def test_client_may_publish_to_and_consume_only_the_streams_listed_for_it_or_its_groups(permissions):
    loaded = permissions(
        "[groups.p]\nscopes = ['publish']\npublish = ['a', 'b']\n"
        "[groups.f]\nscopes = ['subscribe']\n"
        "[clients.x]\ngroups = ['p']\n[clients.y]\ngroups = ['p', 'f']\n"
        "[clients.z]\nscopes = ['publish', 'subscribe']\npublish = ['*']\nfollow = ['a']\n"
        "[clients.w]\ngroups = ['p']\nscopes = ['publish']\npublish = ['c']\n"
    )

    def stream_rights(name):
        rights = loaded.get_client_scopes_and_rights(name)[1]
        return rights.publishable_streams, rights.consumable_streams

    assert stream_rights("x") == ({"a", "b"}, set())
    assert stream_rights("y") == ({"a", "b"}, None)
    assert stream_rights("z") == (None, {"a"})
    assert stream_rights("w") == ({"a", "b", "c"}, set())


def test_empty_permissions_file_grants_no_scopes_or_rights(permissions):
    assert permissions("").get_client_scopes_and_rights("anybody") == (frozenset(), NO_RIGHTS)


def test_client_with_its_own_entry_does_not_inherit_the_default_permissions(permissions):
    loaded = permissions("[default]\nscopes = ['query']\nread = ['*']\n[clients.a]\n")
    assert loaded.get_client_scopes_and_rights("a") == (frozenset(), NO_RIGHTS)
    assert loaded.get_client_scopes_and_rights("b") == ({Scope.QUERY}, Rights(None, frozenset(), frozenset()))


def test_groups_from_the_identity_provider_add_their_permissions_to_the_client(permissions):
    loaded = permissions(
        "[default]\nscopes = ['admin']\n[groups.g]\nscopes = ['query']\nread = ['urn:g']\n"
        "[groups.h]\nscopes = ['update']\nwrite = ['default']\n[clients.a]\nread = ['urn:a']\ngroups = ['g']\n"
        "provider = true\n"
    )
    assert loaded.get_client_scopes_and_rights("a", ["h", "unknown"], provider=True) == (
        {Scope.QUERY, Scope.UPDATE},
        Rights(frozenset({"urn:a", "urn:g"}), frozenset(), frozenset({DEFAULT_GRAPH})),
    )
    assert loaded.get_client_scopes_and_rights("b", ["h"], provider=True)[0] == {Scope.UPDATE}
    assert loaded.get_client_scopes_and_rights("b", ["unknown"], provider=True)[0] == {Scope.ADMIN}


def test_entry_for_an_identity_provider_client_does_not_apply_to_a_local_client_of_that_name(permissions):
    """Otherwise the first client to register that name would get the entry's rights."""
    loaded = permissions("[clients.a]\nprovider = true\nscopes = ['query']\nread = ['*']\n")
    assert loaded.get_client_scopes_and_rights("a") == (frozenset(), NO_RIGHTS)
    assert loaded.get_client_scopes_and_rights("a", provider=True)[0] == {Scope.QUERY}
    assert not loaded.is_listed_for_registration("a")


def test_clients_with_the_same_groups_share_one_rights_object(permissions):
    loaded = permissions("[groups.g]\nread = ['urn:g']\n")
    assert loaded.get_client_scopes_and_rights("a", ["g"])[1] is loaded.get_client_scopes_and_rights("b", ["g", "x"])[1]


@pytest.mark.parametrize(
    ("text", "message"),
    [
        ("[", "permissions.toml"),
        ("[roles.a]", "roles is not a known key"),
        ("[clients.a]\nscope = []", "clients.a.scope is not a known key"),
        ("[groups.a]\ngroups = []", "groups.a.groups is not a known key"),
        ("[default]\nprovider = true", "default.provider is not a known key"),
        ("[clients.a]\nscopes = ['root']", "clients.a.scopes: 'root'"),
        ("[clients.a]\nscopes = 'query'", "clients.a.scopes must be a list"),
        ("[clients.a]\nread = [5]", "clients.a.read must be a list"),
        ("[clients.a]\ngroups = ['g']", r"clients.a.groups: there is no \[groups.g\]"),
        ("[clients.a]\nprovider = 1", "clients.a.provider must be true or false"),
        ("[groups.g]\nread = ['relative']", "groups.g.read: 'relative' is neither"),
        ("[groups.g]\nread = ['http://a b/']", "groups.g.read"),
        ("[groups.g]\nwrite = ['Default']", "groups.g.write"),
        ("[groups.g]\nread = ['']", "groups.g.read"),
        ("[groups.g]\nappend = ['*', 'urn:x']", "groups.g.append"),
        ("clients = ['a']", "clients must be a table of tables"),
        ("clients.a = 5", "clients.a must be a table"),
        ("default = 5", "default must be a table"),
        ('[clients.""]', "must not be empty"),
    ],
)
def test_invalid_file_is_rejected_with_its_path_and_key(permissions, tmp_path, text, message):
    with pytest.raises(ConfigError, match=message) as caught:
        permissions(text)
    assert str(tmp_path / "permissions.toml") in str(caught.value)


def test_missing_file_raises_config_error(tmp_path):
    with pytest.raises(ConfigError, match="nowhere"):
        Permissions(tmp_path / "nowhere.toml")


def test_reload_applies_the_new_permissions(permissions, tmp_path):
    loaded = permissions("[clients.a]\nscopes = ['query']\n")
    assert loaded.get_client_scopes_and_rights("a")[0] == {Scope.QUERY}
    write_file(tmp_path / "permissions.toml", "[clients.a]\nscopes = ['update']\n[clients.b]\n")
    assert loaded.reload()
    assert loaded.get_client_scopes_and_rights("a")[0] == {Scope.UPDATE}
    assert loaded.is_listed_for_registration("b")


@pytest.mark.parametrize("text", ["[", "[clients.a]\nread = ['x']", None])
def test_failed_reload_keeps_the_old_permissions_and_logs_the_error(permissions, tmp_path, text, caplog):
    loaded = permissions("[clients.a]\nscopes = ['query']\n")
    path = tmp_path / "permissions.toml"
    path.unlink() if text is None else write_file(path, text)
    with caplog.at_level(logging.ERROR):
        assert not loaded.reload()
    assert loaded.get_client_scopes_and_rights("a")[0] == {Scope.QUERY}
    assert str(path) in caplog.text


@pytest.mark.parametrize(
    "line", ['scopes = ["admin"]', 'scopes = ["publish"]', 'follow = ["*"]', 'groups = ["staff"]', "provider = true"]
)
def test_anonymous_callers_cannot_get_administration_streams_or_groups(tmp_path, line):
    path = tmp_path / "permissions.toml"
    path.write_text(f'[groups.staff]\nscopes = ["admin"]\n[anonymous]\n{line}')
    with pytest.raises(ConfigError, match=rf"anonymous\.{line.split()[0]}"):
        Permissions(path)


def test_neither_the_default_section_nor_a_missing_file_admits_anonymous_callers(tmp_path):
    path = tmp_path / "permissions.toml"
    path.write_text('[default]\nscopes = ["query"]\nread = ["*"]\n[clients.anonymous]\nscopes = ["query"]')
    assert Permissions(path).anonymous_scopes_and_rights is None
    assert Permissions().anonymous_scopes_and_rights is None


@pytest.mark.parametrize("key", ["read", "append", "write"])
def test_anonymous_callers_cannot_have_their_own_graph(permissions, key):
    with pytest.raises(ConfigError, match="anonymous"):
        permissions(f'[anonymous]\nscopes = ["query"]\n{key} = ["self"]')


def test_caller_without_an_iri_has_no_own_graph(permissions):
    loaded = permissions('[default]\nread = ["default", "self"]\nwrite = ["self"]')
    _, rights = loaded.get_client_scopes_and_rights("ann")
    assert loaded.resolve_own_graph(rights, None) == Rights(frozenset({DEFAULT_GRAPH}), frozenset(), frozenset())
