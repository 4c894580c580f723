"""Tests for generating, hashing and caching client secrets."""

from __future__ import annotations

import pytest

from triplewire.broker.errors import ConfigError
from triplewire.broker.security.secrets import SecretHasher

KIB, ROUNDS = 64, 1


@pytest.fixture
def secrets():
    return SecretHasher(KIB, ROUNDS)


def test_generated_secrets_are_unique_and_url_safe():
    generated = {SecretHasher.generate_secret() for _ in range(1000)}
    assert len(generated) == 1000
    assert all(len(secret) == 43 and secret.replace("-", "").replace("_", "").isalnum() for secret in generated)


def test_hash_is_salted_argon2id_with_the_configured_costs(secrets):
    first, other = secrets.hash("a secret"), secrets.hash("a secret")
    assert first.startswith(f"$argon2id$v=19$m={KIB},t={ROUNDS},p=1$")
    assert first != other
    assert secrets.matches(first, "a secret")
    assert secrets.matches(other, "a secret")
    assert not secrets.matches(first, "a secreT")


def test_secret_hashed_with_different_argon2_costs_still_verifies(secrets):
    """Changing the settings must not lock clients out."""
    assert secrets.matches(SecretHasher(2 * KIB, 2 * ROUNDS).hash("old"), "old")


@pytest.mark.parametrize("hashed", ["", "plain", "$argon2id$v=19$m=64,t=1,p=1$x", None])
def test_no_secret_verifies_against_an_invalid_or_missing_hash(secrets, hashed):
    assert not secrets.matches(hashed, "plain")
    assert not secrets.matches(hashed, "")


@pytest.mark.parametrize("secret", ["", "\0", "\ud800", "x" * 100_000, "Ω" * 1000])
def test_wrong_secret_that_is_empty_huge_or_oddly_encoded_fails_verification_without_error(secrets, secret):
    assert not secrets.matches(secrets.hash("right"), secret)
    assert not secrets.matches_cached_verification("client", secrets.hash("right"), secret)


def test_secret_check_runs_argon2_with_the_same_costs_for_known_and_unknown_clients(secrets, monkeypatch):
    verified_hashes = []
    argon2 = type(secrets._argon2)
    verify = argon2.verify
    monkeypatch.setattr(argon2, "verify", lambda self, *args: verified_hashes.append(args[0]) or verify(self, *args))
    known_hash = secrets.hash("right")
    assert not secrets.matches(known_hash, "wrong")
    assert not secrets.matches(None, "wrong")
    assert [hashed.split("$")[:4] for hashed in verified_hashes] == [known_hash.split("$")[:4]] * 2


def test_cached_verification_applies_only_to_the_same_client_hash_and_secret(secrets):
    hashed = secrets.hash("right")
    assert not secrets.matches_cached_verification("client", hashed, "right")
    secrets.cache_successful_verification("client", hashed, "right")
    assert secrets.matches_cached_verification("client", hashed, "right")
    assert not secrets.matches_cached_verification("client", hashed, "wrong")
    assert not secrets.matches_cached_verification("other", hashed, "right")
    assert not secrets.matches_cached_verification("client", secrets.hash("right"), "right")
    secrets.evict_cached_verification("client")
    assert not secrets.matches_cached_verification("client", hashed, "right")
    secrets.evict_cached_verification("client")


def test_full_cache_of_verified_secrets_evicts_the_oldest_entry():
    secrets = SecretHasher(KIB, ROUNDS, cache_size=3)
    for number in range(5):
        secrets.cache_successful_verification(f"client {number}", "hash", "secret")
    recalled = [secrets.matches_cached_verification(f"client {number}", "hash", "secret") for number in range(5)]
    assert recalled == [False, False, True, True, True]


def test_cache_of_verified_secrets_holds_keyed_digests_instead_of_plain_text(secrets):
    secrets.cache_successful_verification("client", "hash", "the secret itself")
    assert b"the secret itself" not in b"".join(secrets._verified_secret_digests_by_client.values())
    other = SecretHasher(KIB, ROUNDS)
    other.cache_successful_verification("client", "hash", "the secret itself")
    assert other._verified_secret_digests_by_client != secrets._verified_secret_digests_by_client


@pytest.mark.parametrize(("kib", "rounds"), [(7, 1), (64, 0), (5 * 1024 * 1024, 1), (64, 100_000)])
def test_out_of_range_argon2_costs_raise_config_error(kib, rounds):
    with pytest.raises(ConfigError, match=r"security\.secret_(kib|rounds) must be"):
        SecretHasher(kib, rounds)
