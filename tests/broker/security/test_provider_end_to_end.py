"""End-to-end tests for brokers that accept tokens from another broker over TLS, or from an Authlib provider."""

from __future__ import annotations

import httpx
import pytest
from support.certificates import LocalAuthority
from support.identity_provider import OPEN_PERMISSIONS, RunningProvider
from support.running import RunningBroker, free_port

ASK_QUERY = {"query": "ASK {}"}


def set_options(*pairs):
    return tuple(part for pair in pairs for part in ("--set", pair))


def request_status(broker, token, path="/query", **form):
    headers = {"Authorization": f"Bearer {token}"} if token else {}
    return httpx.post(f"{broker.http}{path}", data=form or ASK_QUERY, headers=headers).status_code


@pytest.fixture
def port():
    return free_port()


@pytest.mark.slow
def test_broker_accepts_tokens_issued_by_another_broker_configured_as_its_identity_provider(tmp_path, port):
    authority = LocalAuthority(tmp_path)
    issuer = f"https://localhost:{port}"
    issuing_broker = RunningBroker.start(
        *authority.settings(),
        *set_options(
            f"tls.https_port={port}",
            "security.enabled=true",
            f"security.directory={tmp_path / 'one'}",
            "security.registration=open",
        ),
    )
    accepting_broker = RunningBroker.start(
        *set_options(
            "security.enabled=true",
            f"security.directory={tmp_path / 'other'}",
            f"security.provider={issuer}",
            f"security.provider_ca={authority.ca}",
            OPEN_PERMISSIONS,
            "security.issuer=https://other.example",
        )
    )
    try:
        with httpx.Client(base_url=issuer, verify=authority.context()) as http:
            register = {"register": {"client_identity": "c", "grant_types": ["client_credentials"]}}
            credentials = http.post("/oauth/register", json=register).json()["credentials"]
            token = http.post(
                "/oauth/token",
                data={"grant_type": "client_credentials"},
                auth=(credentials["client_id"], credentials["client_secret"]),
            ).json()["access_token"]
        assert request_status(accepting_broker, None) == 401
        assert request_status(accepting_broker, token) == 200
        assert request_status(issuing_broker, token) == 200
        assert request_status(accepting_broker, token[:-4] + "AAAA") == 401
        assert all(part not in broker.log for broker in (issuing_broker, accepting_broker) for part in token.split("."))
    finally:
        issuing_broker.stop()
        accepting_broker.stop()


@pytest.mark.slow
def test_token_groups_grant_permissions_even_while_the_identity_provider_is_down(tmp_path):
    provider = RunningProvider.start()
    permissions = tmp_path / "permissions.toml"
    permissions.write_text("[groups.readers]\nscopes = ['query']\nread = ['*']\n")
    broker = RunningBroker.start(
        *set_options(
            "security.enabled=true",
            f"security.provider={provider.issuer}",
            f"security.permissions={permissions}",
        )
    )
    try:
        token_without_groups = provider.token()
        provider.control(claims={"groups": ["readers"]})
        reader_token = provider.token()
        assert request_status(broker, token_without_groups) == 403
        assert request_status(broker, reader_token) == 200
        assert request_status(broker, reader_token, "/update", update="INSERT DATA {<a:a> <a:b> 1}") == 403
        provider.stop()
        assert request_status(broker, reader_token) == 200
    finally:
        broker.stop()
        if provider.process.poll() is None:
            provider.stop()
