"""Clients of different issuers that have the same name, against real brokers."""

from __future__ import annotations

from contextlib import ExitStack

import httpx
import pytest
from support.identity_provider import OPEN_PERMISSIONS, RunningProvider
from support.running import RunningBroker, free_port
from support.secured import PERMISSIONS, SecuredBroker

from triplewire.broker.config import Config, FollowConfig, SecurityConfig
from triplewire.broker.security.provider_kind import ProviderKind, find_provider_kind

# The provider's only client is called `app`.
SHARED_NAME_PERMISSIONS = f"""{PERMISSIONS}
[default]
scopes = ["query", "update", "subscribe"]
read = ["*"]
write = ["*"]

[clients.app]
scopes = ["query", "update", "subscribe", "admin"]
read = ["*"]
write = ["*"]
"""
INSERT_NEW_NODE = "INSERT DATA { [] <urn:p> 1 }"
RESTORING_LINE = "provider = true"


@pytest.fixture(scope="module")
def provider():
    provider = RunningProvider.start()
    yield provider
    provider.stop()


@pytest.fixture(scope="module")
def secured(provider, tmp_path_factory):
    settings = f"security.provider={provider.issuer}", "limits.client_subscriptions=1"
    with SecuredBroker(tmp_path_factory.mktemp("issuers"), *settings, permissions=SHARED_NAME_PERMISSIONS) as broker:
        yield broker


def bearer(token):
    return {"Authorization": f"Bearer {token}"}


def post_update(url, token, key):
    headers = bearer(token) | {"Idempotency-Key": key}
    return httpx.post(f"{url}/update", data={"update": INSERT_NEW_NODE}, headers=headers).raise_for_status()


def is_replayed(response):
    return "idempotent-replayed" in response.headers


def start_broker(stack, *settings, memory=True):
    broker = RunningBroker.start("--secure", *(f"--set={setting}" for setting in settings), memory=memory)
    stack.callback(broker.stop)
    return broker


@pytest.mark.slow
def test_provider_user_does_not_get_the_section_of_a_local_client(secured, provider):
    assert secured.http.get("/oauth/clients", headers=secured.headers("app")).status_code == 200
    assert secured.http.get("/oauth/clients", headers=bearer(provider.token())).status_code == 403
    assert RESTORING_LINE in secured.running.log


@pytest.mark.parametrize("key", ["opaque", "numbered:1"])
def test_each_issuer_has_its_own_idempotency_keys(secured, provider, key):
    tokens = [secured.token("app"), provider.token()]
    replays = [is_replayed(post_update(secured.running.http, token, key)) for token in tokens * 2]
    assert replays == [False, False, True, True]


def test_each_issuer_has_its_own_quotas_and_resumable_subscriptions(secured, provider):
    with secured.subscriber() as local, secured.subscriber() as external:
        first = local.subscribe("ASK {}", authorization=f"Bearer {secured.token('app')}", resume={})
        position = {"spuid": first["spuid"], "sequence": 0}
        second = external.subscribe("ASK {}", authorization=f"Bearer {provider.token()}", resume=position)
        assert second["spuid"] != first["spuid"]


def test_revoking_an_invitation_does_not_lock_out_the_provider_user(secured, provider):
    provider.control(claims={"client_id": "ann"})
    token = provider.token()
    provider.control(claims=None)
    secured.invite("ann")
    secured.http.delete("/oauth/invitations?name=ann", headers=secured.owner_headers()).raise_for_status()
    assert secured.update(INSERT_NEW_NODE, bearer(token)).status_code == 200


@pytest.mark.slow
def test_retry_is_recognized_if_its_receipt_was_stored_without_the_issuer(provider, tmp_path):
    """A provider that counts as the broker gives its clients the plain IDs that version 0.3.0 stored."""
    settings = f"security.provider={provider.issuer}", f"store.data={tmp_path}", OPEN_PERMISSIONS
    for kind, expected_replays in (("broker", [False]), ("external", [True, False, True])):
        with ExitStack() as stack:
            broker = start_broker(stack, *settings, f"security.provider_kind={kind}", memory=False)
            keys = ["old", "new", "old"][: len(expected_replays)]
            assert [is_replayed(post_update(broker.http, provider.token(), key)) for key in keys] == expected_replays


@pytest.mark.slow
def test_followers_apply_sections_and_idempotency_keys_as_their_leader_does(provider, tmp_path):
    port = free_port()
    leader_url = f"http://127.0.0.1:{port}"
    permissions = tmp_path / "permissions.toml"
    permissions.write_text(SHARED_NAME_PERMISSIONS)
    common = f"security.permissions={permissions}", "security.secret_kib=64"
    registration = {"register": {"client_identity": "app", "grant_types": ["client_credentials"]}}
    with ExitStack() as stack:
        leader = RunningBroker.start(
            *("--secure", "--data", str(tmp_path / "data"), "--http-port", str(port)),
            *(f"--set={setting}" for setting in common),
            *(f"--set=security.issuer={leader_url}", f"--set=security.provider={provider.issuer}"),
            memory=False,
        )
        stack.callback(leader.stop)
        secret = httpx.post(f"{leader_url}/oauth/register", json=registration).json()["credentials"]["client_secret"]
        grant = httpx.post(f"{leader_url}/oauth/token", data={"grant_type": "client_credentials"}, auth=("app", secret))
        follow = f"follow.url={leader_url}", "follow.identity=admin", f"follow.credentials={tmp_path / 'follower.json'}"
        cases = (leader_url, grant.json()["access_token"], 200), (provider.issuer, provider.token(), 403)
        for issuer, token, admin_status in cases:
            own_clients = f"security.directory={tmp_path / str(admin_status)}"
            follower = start_broker(stack, *common, *follow, own_clients, f"security.provider={issuer}", memory=False)
            assert httpx.get(f"{follower.http}/metrics", headers=bearer(token)).status_code == admin_status
            assert not is_replayed(post_update(follower.http, token, "key"))
            assert is_replayed(post_update(leader_url, token, "key"))
            if issuer == leader_url:  # the name is the leader's, although it is unused at the follower
                assert httpx.post(f"{follower.http}/oauth/register", json=registration).status_code == 401


@pytest.mark.parametrize(
    ("settings", "leader_url", "kind"),
    [
        ({}, "", ProviderKind.ONLY_ISSUER),
        ({"directory": "clients"}, "", ProviderKind.EXTERNAL),
        ({"cluster_key": "key"}, "", ProviderKind.EXTERNAL),
        ({}, "https://a.example/", ProviderKind.BROKER),
        ({}, "https://a.example:8443", ProviderKind.EXTERNAL),
        ({"provider_kind": "broker"}, "https://10.0.0.1", ProviderKind.BROKER),
    ],
)
def test_kind_of_provider_is_inferred_unless_it_is_set(settings, leader_url, kind):
    security = SecurityConfig(provider="https://a.example", **settings)
    assert find_provider_kind(Config(security=security, follow=FollowConfig(url=leader_url))) is kind
