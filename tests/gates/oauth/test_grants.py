"""The policies for issuing tokens, with a simulated clock."""

from __future__ import annotations

import pytest
from support.counting import measure_metric_increases

from triplewire.broker.config import SecurityConfig
from triplewire.broker.errors import RequestError
from triplewire.broker.rights import ALL_RIGHTS, Scope
from triplewire.broker.security.registration import RegistrationPolicy
from triplewire.broker.security.tokens import IssuedToken, TokenGranter
from triplewire.broker.telemetry import metrics

NOW = 1_800_000_000.0


class FakeBackend:
    """A stand-in for the permissions, the token issuer, the revocations and the clock."""

    def __init__(self):
        self.now = NOW
        self.scopes = frozenset({Scope.QUERY, Scope.UPDATE})
        self.revoked = set()
        self.issued = 0

    def get_client_scopes_and_rights(self, *_):
        return self.scopes, ALL_RIGHTS

    def is_listed_for_registration(self, _):
        return True

    def get_token_generation(self, _):
        return 0.0

    def issue(self, _, scopes, life_s, generation):
        self.issued += 1
        return IssuedToken(f"token {self.issued}", f"jti {self.issued}", self.now + life_s, life_s, scopes, generation)

    def is_revoked(self, client_id, jti, generation):
        return jti in self.revoked or (client_id, generation) in self.revoked

    def clock(self):
        return self.now


@pytest.fixture
def backend():
    return FakeBackend()


def make_grants(backend, **settings):
    security = SecurityConfig(**{"token_s": 100.0} | settings)
    return TokenGranter(security, RegistrationPolicy(security, backend), backend, backend, backend.clock)


def test_token_has_only_scopes_that_are_both_requested_and_permitted(backend):
    grants = make_grants(backend)
    assert grants.grant("a").issued_token.scopes == {Scope.QUERY, Scope.UPDATE}
    assert grants.grant("a", frozenset({Scope.QUERY, Scope.ADMIN})).issued_token.scopes == {Scope.QUERY}
    for requested in (frozenset({Scope.ADMIN}), frozenset()):
        with pytest.raises(RequestError, match="requested scopes") as refused:
            grants.grant("a", requested)
        assert refused.value.code == "invalid_scope"
    assert backend.issued == 2


def test_token_lifetime_is_rounded_down_to_whole_seconds(backend):
    assert make_grants(backend, token_s=7.9).grant("a").expires_in == 7
    assert make_grants(backend, test_identity=True).grant("SEPATest").expires_in == 5


def test_token_reuse_policy_issues_a_new_token_one_second_before_the_old_one_expires(backend):
    grants = make_grants(backend, token_while_valid="same")
    assert grants.grant("a").issued_token.token == "token 1"
    backend.now += 98.5
    grant = grants.grant("a")
    assert (grant.issued_token.token, grant.expires_in) == ("token 1", 1)
    backend.now += 0.6
    assert grants.grant("a").issued_token.token == "token 2"
    assert grants.grant("b").issued_token.token == "token 3"


@pytest.mark.parametrize("revoked", ["jti 1", ("a", 0.0)])
@pytest.mark.parametrize("policy", ["same", "refuse"])
def test_revoked_token_is_replaced_by_a_new_one(backend, policy, revoked):
    grants = make_grants(backend, token_while_valid=policy)
    grants.grant("a")
    backend.revoked.add(revoked)
    assert grants.grant("a").issued_token.token == "token 2"


def test_token_reuse_policy_issues_a_new_token_after_permissions_change(backend):
    grants = make_grants(backend, token_while_valid="same")
    grants.grant("a")
    backend.scopes = frozenset({Scope.QUERY})
    assert grants.grant("a").issued_token.scopes == {Scope.QUERY}


def test_refuse_policy_denies_a_second_token_until_the_first_is_about_to_expire(backend):
    grants = make_grants(backend, token_while_valid="refuse")
    grants.grant("a")
    backend.now += 98
    with pytest.raises(RequestError, match="token_while_valid") as refused:
        grants.grant("a")
    assert refused.value.code == "invalid_grant"
    backend.now += 1.5
    assert grants.grant("a").issued_token.token == "token 2"


@pytest.mark.parametrize(("policy", "kept"), [("new", 0), ("same", 3), ("refuse", 3)])
def test_number_of_remembered_tokens_is_bounded(backend, policy, kept):
    grants = make_grants(backend, token_while_valid=policy, token_cache_size=3)
    for number in range(10):
        grants.grant(f"client {number}")
    assert len(grants._last_token_by_client) == kept
    assert "token 1" not in repr(grants.grant("another"))


def test_issued_tokens_metric_does_not_count_reused_tokens(backend):
    grants = make_grants(backend, token_while_valid="same")
    with measure_metric_increases(issued=metrics.TOKENS_ISSUED) as counted:
        for client in ("a", "a", "b"):
            grants.grant(client)
    assert counted == {"issued": 2}
