"""Tests for the HTTP client with which a follower authenticates to its leader."""

import httpx
import pytest

from triplewire.broker.config import FollowConfig, PathsConfig
from triplewire.broker.errors import BrokerRefused
from triplewire.broker.replication.leader import BearerAuth, create_leader_auth, create_leader_client
from triplewire.clients.protocol.authorization import BearerToken


class ScriptedTokenSource:
    def __init__(self, *texts):
        self.texts = list(texts)
        self.refused = []

    async def token_async(self, refused=None):
        self.refused.append(refused)
        if not self.texts:
            raise BrokerRefused("invalid_client", 401, "revoked")
        return BearerToken(self.texts.pop(0))


async def post_to_mock_leader(tokens, *statuses):
    remaining_statuses, authorizations = iter(statuses), []

    def leader(request):
        authorizations.append(request.headers["Authorization"])
        return httpx.Response(next(remaining_statuses))

    async with httpx.AsyncClient(transport=httpx.MockTransport(leader), auth=BearerAuth(tokens)) as http:
        response = await http.post("https://leader/update", content=b"CLEAR ALL")
    return response.status_code, authorizations


async def test_request_to_the_leader_has_a_bearer_token():
    assert await post_to_mock_leader(ScriptedTokenSource("one"), 200) == (200, ["Bearer one"])


async def test_request_to_the_leader_is_retried_once_with_a_new_token_after_401():
    tokens = ScriptedTokenSource("one", "two")

    assert await post_to_mock_leader(tokens, 401, 401) == (401, ["Bearer one", "Bearer two"])
    assert tokens.refused == [None, "one"]


async def test_failure_to_get_a_token_is_raised_before_the_request_is_sent_to_the_leader():
    with pytest.raises(BrokerRefused, match="revoked"):
        await post_to_mock_leader(ScriptedTokenSource())


def test_follower_authenticates_to_the_leader_only_if_an_identity_is_configured(tmp_path):
    assert create_leader_auth(FollowConfig(url="http://leader:8000"), PathsConfig()) is None

    config = FollowConfig(url="https://leader:8443/", identity="me", credentials=str(tmp_path / "c.json"))
    auth = create_leader_auth(config, PathsConfig())

    assert (auth._token_source.identity, auth._token_source.at) == ("me", "https://leader:8443/oauth/token")


async def test_leader_client_uses_the_given_timeout_and_auth():
    async with create_leader_client(FollowConfig(url="http://leader"), httpx.Timeout(3), None) as http:
        assert (http.timeout.read, http.auth) == (3, None)
