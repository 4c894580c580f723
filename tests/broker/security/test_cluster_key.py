"""The secret of a cluster, and the tokens that its brokers accept from each other."""

import pytest

from triplewire.broker.config import SecurityConfig
from triplewire.broker.errors import ConfigError, Unauthorized
from triplewire.broker.security.cluster_key import ClusterKey
from triplewire.broker.security.keys import SigningKeyStore
from triplewire.broker.security.tokens import ClusterTokenIssuer


@pytest.fixture
def load_key(tmp_path):
    def load(secret, topic="topic"):
        (tmp_path / "key").write_text(secret)
        return ClusterKey(str(tmp_path / "key"), topic)

    return load


def test_short_or_missing_key_is_refused(load_key, tmp_path):
    with pytest.raises(ConfigError, match="at least 32"):
        load_key("short")
    with pytest.raises(ConfigError, match="cluster_key"):
        ClusterKey(str(tmp_path / "missing"), "topic")


def test_entry_is_readable_only_with_its_key_and_name(load_key):
    ciphertext = load_key("a" * 32).encrypt("name", [1])
    assert load_key("a" * 32 + "\r\n").decrypt("name", ciphertext) == [1]
    for secret, name in ("a" * 32, "other"), ("b" * 32, "name"):
        with pytest.raises(ValueError, match="another"):
            load_key(secret).decrypt(name, ciphertext)


def test_peer_token_is_valid_only_in_its_cluster(load_key):
    key = load_key("a" * 32)
    key.verify_peer_token(key.issue_peer_token())
    foreign_tokens = [other.issue_peer_token() for other in (load_key("b" * 32), load_key("a" * 32, "other"))]
    for token in *foreign_tokens, "peer.é", f"peer.{key.encrypt('name', 1)}":
        with pytest.raises(Unauthorized):
            key.verify_peer_token(token)


def test_token_of_a_broker_whose_clock_is_ahead_is_valid_until_it_expires(tmp_path):
    keys = SigningKeyStore(tmp_path, SecurityConfig(algorithm="ES256"))
    token = ClusterTokenIssuer(keys, "https://a", "all", lambda: 1002).issue("me", frozenset(), 60).token
    assert ClusterTokenIssuer(keys, "https://b", "all", lambda: 1000).verify(token).expires_at == 1062
    with pytest.raises(Unauthorized):
        ClusterTokenIssuer(keys, "https://b", "all", lambda: 1062).verify(token)
