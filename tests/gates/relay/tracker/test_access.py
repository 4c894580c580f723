"""Tests of authorization at a tracker, with tokens, permissions and the registry together."""

from __future__ import annotations

import pytest
from support.authorities import SecurityHarness

from triplewire.broker.config import SecurityConfig
from triplewire.broker.errors import ConfigError, Forbidden, Unauthorized
from triplewire.broker.rights import UNRESTRICTED_ACCESS, Access, Rights, Scope
from triplewire.broker.security.authority import AllowAllAuthority
from triplewire.broker.security.permissions import Permissions
from triplewire.gates.relay.tracker.access import TrackerAccessControl, create_tracker_security

PERMISSIONS = """
[clients.relay]
scopes = ["subscribe", "publish"]
follow = ["news", "traffic"]
publish = ["news"]

[clients.other-relay]
scopes = ["subscribe"]

[clients.sensor]
scopes = ["publish"]

[clients.admin]
scopes = ["admin"]
"""
ALL_SCOPES = frozenset(Scope)


class FakeRegistry:
    """A registry whose streams and publishers the test sets."""

    def __init__(self):
        self.streams = None  # None allows every stream.
        self.publishers = {}

    def allows_stream(self, stream):
        return self.streams is None or stream in self.streams

    def may_publish(self, stream, client):
        return client in self.publishers.get(stream, {client})


@pytest.fixture
def registry():
    return FakeRegistry()


@pytest.fixture
def world(tmp_path):
    """Provide an authority with the clients of `PERMISSIONS`."""
    path = tmp_path / "permissions.toml"
    path.write_text(PERMISSIONS)
    made = SecurityHarness(tmp_path / "security")
    made.permissions = Permissions(path)
    made.guarded._permissions = made.permissions
    made.write = path.write_text
    return made


@pytest.fixture
def access(world, registry):
    return TrackerAccessControl(world.guarded, registry)


async def authenticate_client(world, access, client, life_s=60):
    token = world.tokens.issue(client, ALL_SCOPES, life_s).token
    return await access.authenticate(f"Bearer {token}")


async def test_without_security_every_client_may_do_everything(registry):
    access = TrackerAccessControl(AllowAllAuthority(), registry)
    asks = await access.authenticate(None)

    assert asks is UNRESTRICTED_ACCESS
    access.check_node_owner("n", asks, asks)
    assert access.get_join_refusal_reason("news", asks) == ""
    assert access.get_publisher_client_id("news", asks) == ""
    access.check_can_read_stream("news", asks)
    assert access.filter_visible_streams(["a", "b"], asks) == ["a", "b"]
    access.check_is_admin(asks)
    assert access.is_admin(asks)


@pytest.mark.parametrize("header", [None, "Basic YTpi", "Bearer", "Bearer x.y.z"])
async def test_missing_or_malformed_token_is_refused_with_a_challenge(access, header):
    with pytest.raises(Unauthorized) as caught:
        await access.authenticate(header)
    assert caught.value.www_authenticate_challenge.startswith("Bearer")


async def test_node_may_join_and_publish_only_to_the_streams_that_its_client_has_rights_for(world, access):
    relay = await authenticate_client(world, access, "relay")

    access.check_node_owner("eu-1", relay, None)
    assert (access.get_join_refusal_reason("news", relay), access.get_publisher_client_id("news", relay)) == (
        "",
        "relay",
    )
    assert (
        access.get_join_refusal_reason("traffic", relay),
        access.get_publisher_client_id("traffic", relay),
    ) == (
        "",
        None,
    )
    assert "may not follow" in access.get_join_refusal_reason("secrets", relay)


async def test_client_without_the_subscribe_scope_cannot_run_a_node(world, access):
    """A node forwards, and therefore sees, all events of a stream."""
    sensor = await authenticate_client(world, access, "sensor")

    with pytest.raises(Forbidden, match="subscribe"):
        access.check_node_owner("s", sensor, None)
    assert access.get_join_refusal_reason("news", sensor)


async def test_another_client_is_forbidden_from_using_the_id_of_a_live_node(world, access):
    relay, again = [await authenticate_client(world, access, "relay") for _ in "12"]
    other = await authenticate_client(world, access, "other-relay")

    access.check_node_owner("n", again, relay)
    with pytest.raises(Forbidden, match="another client"):
        access.check_node_owner("n", other, relay)
    access.check_node_owner("n", other, None)


def test_same_client_name_from_another_token_issuer_is_not_accepted_as_the_node_owner():
    one, two = (Access("relay", ALL_SCOPES, issuer=issuer) for issuer in ("https://a", "https://b"))
    with pytest.raises(Forbidden):
        TrackerAccessControl.check_node_owner("n", one, two)


async def test_publishing_needs_both_permission_and_a_registry_entry(world, access, registry):
    relay = await authenticate_client(world, access, "relay")
    registry.publishers = {"news": {"sensor"}, "traffic": {"relay"}}

    assert access.get_publisher_client_id("news", relay) is None
    assert access.get_publisher_client_id("traffic", relay) is None
    registry.publishers = {"news": {"relay"}}
    assert access.get_publisher_client_id("news", relay) == "relay"


async def test_stream_that_the_registry_refuses_admits_no_node(world, access, registry):
    relay = await authenticate_client(world, access, "relay")
    registry.streams = {"traffic"}

    assert "registry" in access.get_join_refusal_reason("news", relay)
    assert access.get_join_refusal_reason("traffic", relay) == ""


async def test_expired_token_loses_all_rights(world, access):
    relay = await authenticate_client(world, access, "relay", life_s=5)
    assert access.get_join_refusal_reason("news", relay) == ""
    world.clock.now += 5

    assert "expired" in access.get_join_refusal_reason("news", relay)
    assert access.get_publisher_client_id("news", relay) is None
    with pytest.raises(Unauthorized, match="expired"):
        await authenticate_client(world, access, "relay", life_s=-1)


async def test_changed_permissions_apply_at_once_and_notify_listeners(world, access):
    relay = await authenticate_client(world, access, "relay")
    publisher_ids = []
    end = access.add_permission_change_listener(
        lambda: publisher_ids.append(access.get_publisher_client_id("news", relay))
    )
    world.write(PERMISSIONS.replace('publish = ["news"]', "publish = []"))
    assert world.guarded.reload_permissions()

    assert publisher_ids == [None]
    end()


async def test_clients_see_only_their_streams_and_admins_see_all(world, access):
    relay, sensor, admin = [await authenticate_client(world, access, client) for client in ("relay", "sensor", "admin")]
    streams = ["news", "secrets", "traffic"]

    assert access.filter_visible_streams(streams, relay) == ["news", "traffic"]
    assert access.filter_visible_streams(streams, admin) == streams
    access.check_can_read_stream("secrets", admin)
    access.check_can_read_stream("news", relay)
    with pytest.raises(Forbidden, match="secrets"):
        access.check_can_read_stream("secrets", relay)
    with pytest.raises(Forbidden):
        access.filter_visible_streams(streams, sensor)
    access.check_is_admin(admin)
    with pytest.raises(Forbidden):
        access.check_is_admin(relay)


def test_disabled_security_creates_an_authority_that_allows_every_client():
    judged = create_tracker_security(SecurityConfig())
    assert isinstance(judged.token_authority, AllowAllAuthority)
    assert judged.reload_permissions()


def test_enabled_security_needs_an_https_issuer():
    with pytest.raises(ConfigError, match=r"security\.provider at a tracker"):
        create_tracker_security(SecurityConfig(enabled=True))
    with pytest.raises(ConfigError, match=r"security\.provider must be an https: URL"):
        create_tracker_security(SecurityConfig(enabled=True, issuer="http://broker.example"))


async def test_token_of_another_issuer_is_refused(world, tmp_path):
    settings = SecurityConfig(enabled=True, issuer="https://127.0.0.1:1", provider_timeout_s=1)
    authority = create_tracker_security(settings).token_authority
    token = world.tokens.issue("relay", ALL_SCOPES, 60).token
    with pytest.raises(Unauthorized, match="different issuer"):
        await authority.verify_token(token)


def test_without_a_permissions_file_clients_get_all_scopes_but_admin():
    judged = create_tracker_security(SecurityConfig(enabled=True, provider="https://provider.example"))
    granted = judged.token_authority._permissions.get_client_scopes_and_rights("anybody", provider=True)
    assert granted == (ALL_SCOPES - {Scope.ADMIN, Scope.RUN}, Rights())
