"""Tests for the policies that decide which identities may register."""

from __future__ import annotations

import pytest

from triplewire.broker.config import SecurityConfig
from triplewire.broker.errors import ConfigError, RequestError, Unauthorized
from triplewire.broker.rights import ALL_RIGHTS, Scope
from triplewire.broker.security.registration import MAX_IDENTITY_CHARS, RegistrationPolicy

INVALID_IDENTITIES = [
    "",
    "a\0b",
    "a\nb",
    "\ud800",
    "x" * (MAX_IDENTITY_CHARS + 1),
    "a\u202eb",
    "\x1b[2J",
    "\u200b",
]
VALID_IDENTITIES = [
    "sensor-1",
    "http://example.org/sensor#1",
    "'; DROP TABLE clients; --",
    "Größe 100 % + 1",
    "αισθητήρας",
    "x" * MAX_IDENTITY_CHARS,
    "../../etc/passwd",
    "a:b:c",
]


class OneClientPermissions:
    """Fake permissions that list only the client `listed`."""

    has_file = True

    def get_client_scopes_and_rights(self, *_):
        return frozenset(Scope), ALL_RIGHTS

    def is_listed_for_registration(self, identity):
        return identity == "listed"


def make_policy(**settings):
    return RegistrationPolicy(SecurityConfig(**settings), OneClientPermissions())


def is_admitted(policy, identity):
    try:
        policy.check_identity_may_register(identity, local=True)
    except Unauthorized as error:
        refused = (error.code, error.status)
    else:
        return True
    assert refused == ("not_authorized_identity", 401)
    return False


def test_default_policy_admits_only_listed_identities():
    assert is_admitted(make_policy(), "listed")
    assert not is_admitted(make_policy(), "Listed")
    assert not is_admitted(make_policy(), "SEPATest")


def test_closed_policy_rejects_even_listed_identities():
    assert not is_admitted(make_policy(registration="closed"), "listed")


@pytest.mark.parametrize("identity", VALID_IDENTITIES)
def test_open_policy_admits_any_printable_identity(identity):
    assert is_admitted(make_policy(registration="open"), identity)


@pytest.mark.parametrize("identity", INVALID_IDENTITIES)
@pytest.mark.parametrize("policy", ["open", "listed", "closed"])
def test_invalid_identity_is_rejected_under_every_policy(identity, policy):
    """Such names would end up in logs, the database and headers."""
    with pytest.raises(RequestError, match="client_identity") as refused:
        make_policy(registration=policy).check_identity_may_register(identity, local=True)
    assert (refused.value.code, refused.value.status) == ("invalid_client_metadata", 400)


def test_identity_may_register_only_if_the_pattern_matches_all_of_it():
    policy = make_policy(registration="pattern", identity_pattern="sensor-[0-9]+")
    assert is_admitted(policy, "sensor-17")
    assert not is_admitted(policy, "sensor-17x")
    assert not is_admitted(policy, "my sensor-17")
    assert not is_admitted(policy, "listed")


def test_pattern_with_alternatives_must_match_the_entire_identity():
    policy = make_policy(registration="pattern", identity_pattern="a|b")
    assert is_admitted(policy, "b")
    assert not is_admitted(policy, "ax")
    assert not is_admitted(policy, "xb")


@pytest.mark.parametrize("policy", ["listed", "open", "pattern"])
def test_identity_with_admin_scope_can_register_only_from_the_local_machine(policy):
    """The first caller to register a name gets that name."""
    policy = make_policy(registration=policy, identity_pattern=".*")
    policy.check_identity_may_register("listed", local=True)
    with pytest.raises(Unauthorized) as refused:
        policy.check_identity_may_register("listed", local=False)
    assert refused.value.code == "not_authorized_identity"


def test_invalid_identity_pattern_raises_config_error():
    with pytest.raises(ConfigError, match=r"security\.identity_pattern '\[' is not a regular expression"):
        make_policy(identity_pattern="[")


@pytest.mark.parametrize("policy", ["open", "listed", "closed"])
def test_sepatest_client_exists_only_if_enabled_and_gets_short_lived_non_admin_tokens(policy):
    test_policy = make_policy(registration=policy, test_identity=True)
    assert is_admitted(test_policy, "SEPATest")
    assert test_policy.is_test_client("SEPATest") and not test_policy.is_test_client("sepatest")
    assert test_policy.is_test_client_secret("SEPATest")
    assert (
        not test_policy.is_test_client_secret("SEPATest ")
        and not test_policy.is_test_client_secret("")
        and not test_policy.is_test_client_secret("\ud800")
    )
    assert (test_policy.token_lifetime_s("SEPATest"), test_policy.token_lifetime_s("listed")) == (5, 3600)
    assert test_policy.allowed_scopes("SEPATest") == frozenset(Scope) - {Scope.ADMIN}
    assert test_policy.allowed_scopes("listed") == frozenset(Scope)
    normal_policy = make_policy(registration=policy)
    assert not normal_policy.is_test_client("SEPATest")
    assert normal_policy.token_lifetime_s("SEPATest") == 3600
    assert is_admitted(normal_policy, "SEPATest") == (policy == "open")


def test_sepatest_client_tokens_use_the_configured_lifetime_if_it_is_shorter():
    assert make_policy(test_identity=True, token_s=2.0).token_lifetime_s("SEPATest") == 2
