"""Tests for the token authority: its cache, and the recomputation of access."""

from __future__ import annotations

import dataclasses

import pytest
from support.authorities import ISSUER, SecurityHarness

from triplewire.broker.errors import ConfigError, Unauthorized
from triplewire.broker.rights import ALL_RIGHTS, UNRESTRICTED_ACCESS, Scope
from triplewire.broker.security.permissions import Permissions
from triplewire.broker.security.token_authority import TokenAuthority

QUERY_AND_UPDATE = frozenset({Scope.QUERY, Scope.UPDATE})


@pytest.fixture
def world(tmp_path):
    return SecurityHarness(tmp_path)


@pytest.fixture
def listed(tmp_path):
    """A `World` with a permissions file, which the test can replace by calling `write`."""
    path = tmp_path / "permissions.toml"
    path.write_text("[clients.a]\nscopes = ['query', 'subscribe']\nread = ['urn:one']\n")
    world = SecurityHarness(tmp_path / "security")
    world.permissions = Permissions(path)
    world.guarded = TokenAuthority(world.tokens, world.permissions, world.revoked, wall_clock=world.clock)
    world.write = path.write_text
    return world


def issue_token(world, client="a", scopes=QUERY_AND_UPDATE, life_s=60):
    return world.tokens.issue(client, scopes, life_s).token


async def test_access_has_only_the_scopes_that_both_the_token_and_the_client_permissions_grant(listed):
    issued = listed.tokens.issue("a", QUERY_AND_UPDATE, 60)
    access = await listed.guarded.verify_token(issued.token)
    assert (access.client_id, access.scopes, access.rights.readable_graphs) == (
        "a",
        {Scope.QUERY},
        {"urn:one"},
    )
    assert (access.expires_at, access.issuer) == (issued.expires_at, ISSUER)


@pytest.mark.parametrize("token", [None, ""])
async def test_missing_token_gets_401_with_a_bearer_challenge_without_an_error_code(world, token):
    """RFC 6750, 3.1."""
    with pytest.raises(Unauthorized, match="Authorization: Bearer") as caught:
        await world.guarded.verify_token(token)
    assert (caught.value.code, caught.value.status) == ("invalid_request", 401)
    assert caught.value.www_authenticate_challenge == 'Bearer realm="triplewire"'


async def test_token_is_verified_only_once(world, monkeypatch):
    token = issue_token(world)
    assert world.guarded.get_cached_token_access(token) is None
    access = await world.guarded.verify_token(token)
    monkeypatch.setattr(world.tokens, "verify_jws", lambda _: pytest.fail("verified again"))
    assert world.guarded.get_cached_token_access(token) is access
    assert await world.guarded.verify_token(token) is access


async def test_token_is_cached_exactly_until_it_expires(world):
    token = issue_token(world, life_s=5)
    await world.guarded.verify_token(token)
    world.clock.now += 4.999
    assert world.guarded.get_cached_token_access(token) is not None
    world.clock.now += 0.001
    assert world.guarded.get_cached_token_access(token) is None
    with pytest.raises(Unauthorized, match="expired"):
        await world.guarded.verify_token(token)


async def test_token_cache_evicts_the_least_recently_used_token(world):
    world.guarded = TokenAuthority(
        world.tokens, world.permissions, world.revoked, max_cached_tokens=3, wall_clock=world.clock
    )
    tokens = [issue_token(world) for _ in range(4)]
    for token in tokens[:3]:
        await world.guarded.verify_token(token)
    assert world.guarded.get_cached_token_access(tokens[0])
    await world.guarded.verify_token(tokens[3])
    assert [world.guarded.get_cached_token_access(token) is not None for token in tokens] == [
        True,
        False,
        True,
        True,
    ]


async def test_cache_size_of_zero_disables_caching(world):
    world.guarded = TokenAuthority(
        world.tokens, world.permissions, world.revoked, max_cached_tokens=0, wall_clock=world.clock
    )
    token = issue_token(world)
    assert (await world.guarded.verify_token(token)).client_id == "a"
    assert world.guarded.get_cached_token_access(token) is None


@pytest.mark.parametrize("token", ["", "x", "\ud800", "A" * 100_000, "ä" * 50])
def test_cache_lookup_of_a_string_that_is_not_a_token_returns_none(world, token):
    assert world.guarded.get_cached_token_access(token) is None


async def test_revoked_token_is_evicted_from_the_cache(world):
    issued = world.tokens.issue("a", QUERY_AND_UPDATE, 60)
    access = await world.guarded.verify_token(issued.token)
    world.revoked.tokens.add(issued.jti)
    world.guarded.notify_permissions_changed()
    assert world.guarded.get_cached_token_access(issued.token) is None
    assert world.guarded.revalidate_access(access) is None
    with pytest.raises(Unauthorized, match="revoked"):
        await world.guarded.verify_token(issued.token)


async def test_cached_token_gets_the_reloaded_permissions(listed):
    token = issue_token(listed)
    before = await listed.guarded.verify_token(token)
    listed.write("[clients.a]\nscopes = ['update', 'query']\nwrite = ['*']\n")
    assert listed.guarded.get_cached_token_access(token) is before
    assert listed.guarded.reload_permissions()
    after = listed.guarded.get_cached_token_access(token)
    assert (after.scopes, after.rights.readable_graphs, after.rights.writable_graphs) == (
        QUERY_AND_UPDATE,
        set(),
        None,
    )
    assert listed.guarded.revalidate_access(before) == after


async def test_failed_permissions_reload_does_not_notify_listeners(listed):
    calls = []
    listed.guarded.add_permission_change_listener(lambda: calls.append(1))
    listed.write("[")
    assert not listed.guarded.reload_permissions()
    assert calls == []


async def test_rechecking_granted_access_succeeds_until_the_token_expires(world):
    access = await world.guarded.verify_token(issue_token(world, life_s=5))
    assert world.guarded.revalidate_access(access) == access
    world.clock.now += 5
    assert world.guarded.revalidate_access(access) is None


async def test_rechecking_granted_access_succeeds_after_the_token_was_evicted_from_the_cache(world):
    """The cache size must not decide how long a subscription lives."""
    world.guarded = TokenAuthority(
        world.tokens, world.permissions, world.revoked, max_cached_tokens=1, wall_clock=world.clock
    )
    access = await world.guarded.verify_token(issue_token(world))
    await world.guarded.verify_token(issue_token(world, "b"))
    assert world.guarded.revalidate_access(access) == access


def test_rechecking_access_that_this_authority_did_not_grant_returns_none(world):
    assert world.guarded.revalidate_access(UNRESTRICTED_ACCESS) is None


async def test_listeners_are_notified_until_they_unregister_even_if_one_fails(world):
    calls = []

    def fails():
        calls.append("fails")
        raise RuntimeError("oh")

    end_one = world.guarded.add_permission_change_listener(lambda: calls.append("one"))
    end_fails = world.guarded.add_permission_change_listener(fails)
    end_two = world.guarded.add_permission_change_listener(lambda: calls.append("two"))
    world.guarded.notify_permissions_changed()
    assert calls == ["one", "fails", "two"]
    end_one()
    end_one()
    end_fails()
    world.guarded.notify_permissions_changed()
    assert calls[3:] == ["two"]
    end_two()


async def test_listener_can_unregister_during_a_notification(world):
    calls = []
    ends = []
    ends.append(world.guarded.add_permission_change_listener(lambda: (calls.append(1), ends[0]())))
    world.guarded.notify_permissions_changed()
    world.guarded.notify_permissions_changed()
    assert calls == [1]


def test_identity_provider_with_the_same_issuer_name_as_the_broker_raises_config_error(world):
    provider = dataclasses.make_dataclass("P", ["issuer"])(ISSUER)
    with pytest.raises(ConfigError, match=r"security\.provider"):
        TokenAuthority(world.tokens, world.permissions, world.revoked, provider)


async def test_token_text_is_kept_neither_in_the_cache_nor_in_the_access_object(world):
    token = issue_token(world)
    access = await world.guarded.verify_token(token)
    printed = repr(world.guarded._token_cache) + repr(access)
    assert all(part not in printed for part in token.split("."))
    assert access.rights == ALL_RIGHTS


def test_configuring_neither_own_tokens_nor_an_identity_provider_raises_config_error(world):
    with pytest.raises(ConfigError, match=r"security\.provider"):
        TokenAuthority(None, world.permissions, world.revoked)


async def test_token_runs_named_updates_only_if_it_names_the_scope_run_or_update(listed):
    listed.write("[groups.g]\nrun = ['close']\n[clients.a]\ngroups = ['g']\nscopes = ['query']\nrun = ['move']\n")
    listed.guarded.reload_permissions()
    access = await listed.guarded.verify_token(issue_token(listed))
    assert (access.scopes, access.rights.runnable_updates) == ({Scope.QUERY}, {"close", "move"})
    access = await listed.guarded.verify_token(issue_token(listed, scopes=frozenset({Scope.QUERY})))
    assert not access.rights.may_run("move")
    access = await listed.guarded.verify_token(issue_token(listed, scopes=frozenset({Scope.RUN})))
    assert (access.scopes, access.rights.may_run("move")) == (set(), True)
