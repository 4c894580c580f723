"""Tests of signing and verifying tickets and certificates, and of the tracker's key file."""

from __future__ import annotations

import base64
import json
import stat

import jwt
import pytest
from cryptography.hazmat.primitives.asymmetric import ec, rsa
from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PrivateKey
from hypothesis import given
from hypothesis import strategies as st

from triplewire.broker.errors import ConfigError, ProtocolError, Unauthorized
from triplewire.gates.relay.protocol.signed_batches import derive_chain_id
from triplewire.gates.relay.protocol.tickets import (
    MAX_CLOCK_SKEW_S,
    ForgedToken,
    TrackerSigningKey,
    TrustedTrackerKeys,
    decode_base64url,
    encode_base64url,
)

NOW = 1_800_000_000.0
TRACKER_URL = "http://one:8003"
PRIVATE = Ed25519PrivateKey.generate()
TRACKER = TrackerSigningKey(PRIVATE, lambda: NOW)
NODE_KEY = Ed25519PrivateKey.generate().public_key()


def trusted_keys(*trackers, remembered=100):
    keys = TrustedTrackerKeys(remembered)
    for number, tracker in enumerate(trackers or (TRACKER,), 1):
        keys.add_tracker_keys(tracker.export_jwks(), f"http://{number}")
    return keys


def make_ticket(tracker=TRACKER, expires=NOW + 300):
    return tracker.sign_link_ticket("S", "b", "a", "epoch", expires)


def make_certificate(tracker=TRACKER, expires=NOW + 300):
    return tracker.sign_publisher_certificate(
        "S", NODE_KEY.public_bytes_raw(), "client", "node", "ws://node:8002/links", expires
    )


def test_ticket_names_two_nodes_and_a_stream():
    ticket = trusted_keys().verify_link_ticket(make_ticket(), NOW)
    assert (ticket.stream_name, ticket.node_id_pair, ticket.expires_at) == ("S", {"a", "b"}, NOW + 300)


def test_certificate_names_the_publisher_node_and_key():
    found = trusted_keys().verify_certificate(make_certificate(), NOW)
    chain = derive_chain_id("S", "node", NODE_KEY.public_bytes_raw())
    assert (found.stream_name, found.chain_id, found.publisher_client_id, found.node_id) == (
        "S",
        chain,
        "client",
        "node",
    )
    assert found.link_url == "ws://node:8002/links"
    assert found.public_key.public_bytes_raw() == NODE_KEY.public_bytes_raw()
    assert found.expires_at == NOW + 300


def test_ticket_and_certificate_are_not_interchangeable():
    keys = trusted_keys()
    with pytest.raises(Unauthorized, match="tw-link"):
        keys.verify_link_ticket(make_certificate(), NOW)
    with pytest.raises(Unauthorized, match="tw-chain"):
        keys.verify_certificate(make_ticket(), NOW)


def altered_ticket(header=None, claims=None, key=PRIVATE, algorithm="EdDSA"):
    """Return a ticket with changed header fields, claims or key. A claim set to `...` is removed."""
    defaults = {
        "iss": "triplewire-tracker",
        "aud": "triplewire-links",
        "iat": NOW,
        "exp": NOW + 300,
        "stream": "S",
        "nodes": ["a", "b"],
        "epoch": "e",
    }
    defaults.update(claims or {})
    payload = {name: value for name, value in defaults.items() if value is not ...}
    headers = {"kid": TRACKER.kid, "typ": "tw-link+jwt", **(header or {})}
    return jwt.encode(payload, key and jwt.Key.load(key, algorithm), algorithm=algorithm, headers=headers)


@pytest.mark.parametrize(
    ("header", "claims"),
    [
        ({"typ": "JWT"}, {}),
        ({"typ": None}, {}),
        ({"kid": "another"}, {}),
        ({"crit": ["b64"]}, {}),
        ({}, {"aud": "triplewire-chains"}),
        ({}, {"aud": ["triplewire-links"]}),
        ({}, {"iss": "somebody"}),
        ({}, {"iss": ...}),
        ({}, {"exp": ...}),
        ({}, {"exp": "soon"}),
        ({}, {"exp": NOW - MAX_CLOCK_SKEW_S}),
        ({}, {"iat": NOW + MAX_CLOCK_SKEW_S + 1}),
        ({}, {"nbf": NOW + MAX_CLOCK_SKEW_S + 1}),
        ({}, {"stream": ".."}),
        ({}, {"stream": ...}),
        ({}, {"nodes": ["a"]}),
        ({}, {"nodes": ["a", "a"]}),
        ({}, {"nodes": ["a", "b", "c"]}),
        ({}, {"nodes": ["a", "b", "b"]}),
        ({}, {"nodes": ["a", "b/c"]}),
        ({}, {"nodes": "ab"}),
        ({}, {"nodes": ["a", 1]}),
    ],
)
def test_signed_ticket_with_an_invalid_header_or_claim_is_refused(header, claims):
    with pytest.raises(Unauthorized):
        trusted_keys().verify_link_ticket(altered_ticket(header, claims), NOW)


def test_unaltered_ticket_is_accepted():
    assert trusted_keys().verify_link_ticket(altered_ticket(), NOW).node_id_pair == {"a", "b"}


def test_ticket_signed_with_another_algorithm_or_key_is_refused():
    unsigned = altered_ticket(key=None, algorithm="none")
    secret = altered_ticket(key=PRIVATE.public_key().public_bytes_raw().hex(), algorithm="HS256")
    elliptic = altered_ticket(key=ec.generate_private_key(ec.SECP256R1()), algorithm="ES256")
    large = altered_ticket(key=rsa.generate_private_key(public_exponent=65537, key_size=2048), algorithm="RS256")
    for token in (unsigned, secret, elliptic, large, altered_ticket(key=Ed25519PrivateKey.generate())):
        with pytest.raises(Unauthorized):
            trusted_keys().verify_link_ticket(token, NOW)


@given(st.integers(0, 2**32), st.integers(1, 255))
def test_ticket_with_one_changed_byte_is_refused(at, change):
    token = make_ticket()
    raw = bytearray(token.encode())
    raw[at % len(raw)] ^= change
    other = raw.decode("latin-1")
    keys = trusted_keys()
    if _same_bytes(token, other):
        return  # The last character of a base64 part has unused bits.
    with pytest.raises(Unauthorized):
        keys.verify_link_ticket(other, NOW)


def _same_bytes(token, other):
    parts = other.split(".")
    try:
        return [base64.urlsafe_b64decode(part + "==") for part in parts] == [
            base64.urlsafe_b64decode(part + "==") for part in token.split(".")
        ]
    except ValueError:
        return False


@pytest.mark.parametrize("token", ["", "x", "a.b.c", "a." * 5000, "\ud800", "é.é.é"])
def test_malformed_token_is_refused(token):
    with pytest.raises(Unauthorized):
        trusted_keys().verify_link_ticket(token, NOW)


def test_cached_ticket_expires_after_the_allowed_clock_skew():
    keys = trusted_keys()
    token = make_ticket()
    assert keys.verify_link_ticket(token, NOW) is keys.verify_link_ticket(token, NOW + 300 + MAX_CLOCK_SKEW_S - 1)
    with pytest.raises(Unauthorized, match="expired"):
        keys.verify_link_ticket(token, NOW + 300 + MAX_CLOCK_SKEW_S)


def test_token_cache_evicts_the_least_recently_used(monkeypatch):
    keys = trusted_keys(remembered=2)
    first, second, third = (make_ticket(expires=NOW + life) for life in (10, 20, 30))
    verified_ticket = keys.verify_link_ticket(first, NOW)
    keys.verify_link_ticket(second, NOW)
    assert keys.verify_link_ticket(first, NOW) is verified_ticket
    keys.verify_link_ticket(third, NOW)  # evicts the second
    assert keys.verify_link_ticket(first, NOW) is verified_ticket
    found = keys.verify_link_ticket(second, NOW)
    assert keys.verify_link_ticket(second, NOW) is found


def test_only_a_wrong_signature_for_a_known_key_counts_as_forged():
    keys = trusted_keys()
    stranger = Ed25519PrivateKey.generate()
    secret = altered_ticket(key=PRIVATE.public_key().public_bytes_raw().hex(), algorithm="HS256")
    for token in (altered_ticket(key=stranger), secret):
        with pytest.raises(ForgedToken):
            keys.verify_link_ticket(token, NOW)
    for token in (
        altered_ticket({"kid": "another"}, key=stranger),
        # The expiry is checked before the signature.
        altered_ticket(claims={"exp": NOW - MAX_CLOCK_SKEW_S}, key=stranger),
        altered_ticket(claims={"exp": NOW - MAX_CLOCK_SKEW_S}),
        altered_ticket(claims={"stream": ".."}),
        make_certificate(),
        "a.b.c",
    ):
        with pytest.raises(Unauthorized) as refused:
            keys.verify_link_ticket(token, NOW)
        assert not isinstance(refused.value, ForgedToken)


def test_previous_tracker_key_stays_trusted_for_one_rotation():
    first, second, third = (TrackerSigningKey.load_or_create(None, lambda: NOW) for _ in range(3))
    keys = TrustedTrackerKeys()
    keys.add_tracker_keys(first.export_jwks(), TRACKER_URL)
    keys.add_tracker_keys(second.export_jwks(), TRACKER_URL)
    keys.add_tracker_keys(second.export_jwks(), TRACKER_URL)  # fetched again
    assert keys.verify_link_ticket(make_ticket(first), NOW)
    assert keys.verify_link_ticket(make_ticket(second), NOW)
    keys.add_tracker_keys(third.export_jwks(), TRACKER_URL)
    assert not keys.has_key_for_token(make_ticket(first))
    assert keys.has_key_for_token(make_ticket(second))
    assert keys.has_key_for_token(make_ticket(third))


def test_tracker_urls_with_the_same_key_are_aliases_and_a_copied_key_id_is_refused():
    keys, other = TrustedTrackerKeys(), TrackerSigningKey.load_or_create(None)
    keys.add_tracker_keys(TRACKER.export_jwks(), TRACKER_URL)
    keys.add_tracker_keys(TRACKER.export_jwks(), "http://two")
    keys.add_tracker_keys(other.export_jwks(), "http://three")
    assert (keys.find_other_tracker_urls(TRACKER_URL), keys.find_other_tracker_urls("http://two")) == (
        ["http://two"],
        [TRACKER_URL],
    )
    assert keys.find_other_tracker_urls("http://three") == keys.find_other_tracker_urls("http://unknown") == []
    for _ in range(2):
        keys.add_tracker_keys(TrackerSigningKey.load_or_create(None).export_jwks(), TRACKER_URL)
    assert keys.has_key_for_token(make_ticket())
    assert keys.find_other_tracker_urls("http://two") == []
    for _ in range(2):
        keys.add_tracker_keys(TrackerSigningKey.load_or_create(None).export_jwks(), "http://two")
    assert not keys.has_key_for_token(make_ticket())
    mine = TrackerSigningKey.load_or_create(None).export_jwks()
    mine["keys"][0]["kid"] = TRACKER.kid
    with pytest.raises(ProtocolError, match="thumbprint"):
        keys.add_tracker_keys(mine, "http://two")


@pytest.mark.parametrize(
    "jwks",
    [
        b"",
        b"[]",
        {},
        {"keys": []},
        {"keys": [1]},
        {"keys": [{"kty": "RSA", "n": "x", "e": "AQAB"}]},
        {"keys": [{"kty": "OKP", "crv": "Ed25519", "x": "AA", "kid": "k"}]},
        {"keys": [{"kty": "OKP", "crv": "Ed25519", "x": "!!", "kid": "k"}]},
        {"keys": [{"kty": "OKP", "crv": "Ed25519", "kid": "k"}]},
        {"keys": [TRACKER.export_jwks()["keys"][0]] * 17},
    ],
)
def test_invalid_jwk_set_is_refused(jwks):
    with pytest.raises(ProtocolError):
        TrustedTrackerKeys().add_tracker_keys(jwks, TRACKER_URL)


def test_exported_jwk_set_is_standard_and_other_key_types_are_ignored():
    jwks = json.loads(json.dumps(TRACKER.export_jwks()))
    claims = jwt.decode(
        make_ticket(),
        jwt.PyJWK(jwks["keys"][0]),
        algorithms=["EdDSA"],
        audience="triplewire-links",
        options={"verify_exp": False, "verify_iat": False},
    )
    assert claims["nodes"] == ["a", "b"]
    assert set(jwks["keys"][0]) == {"kty", "crv", "x", "use", "alg", "kid"}
    keys = TrustedTrackerKeys()
    keys.add_tracker_keys(json.dumps({"keys": [{"kty": "EC", "crv": "P-256"}, *jwks["keys"]]}), TRACKER_URL)
    assert keys.has_key_for_token(make_ticket())


def test_key_is_stored_in_a_private_file(tmp_path):
    directory = tmp_path / "made" / "here"
    first = TrackerSigningKey.load_or_create(directory)
    file = directory / "tracker-key.pem"
    assert stat.S_IMODE(file.stat().st_mode) == 0o600
    assert stat.S_IMODE(directory.stat().st_mode) == 0o700
    assert TrackerSigningKey.load_or_create(directory).kid == first.kid
    file.chmod(0o644)
    TrackerSigningKey.load_or_create(directory)
    assert stat.S_IMODE(file.stat().st_mode) == 0o600
    assert TrackerSigningKey.load_or_create(None).kid != first.kid


@pytest.mark.parametrize("content", [b"", b"no key", b"-----BEGIN PRIVATE KEY-----\nAAAA\n-----END PRIVATE KEY-----\n"])
def test_invalid_key_file_is_a_config_error_and_stays_untouched(tmp_path, content):
    file = tmp_path / "tracker-key.pem"
    file.write_bytes(content)
    with pytest.raises(ConfigError, match="private key"):
        TrackerSigningKey.load_or_create(tmp_path)
    assert file.read_bytes() == content


def test_key_file_of_another_type_is_a_config_error(tmp_path):
    from cryptography.hazmat.primitives.serialization import Encoding, NoEncryption, PrivateFormat

    other = ec.generate_private_key(ec.SECP256R1())
    pem = other.private_bytes(Encoding.PEM, PrivateFormat.PKCS8, NoEncryption())
    (tmp_path / "tracker-key.pem").write_bytes(pem)
    with pytest.raises(ConfigError, match="Ed25519 key"):
        TrackerSigningKey.load_or_create(tmp_path)


def test_unusable_key_directory_error_names_the_setting(tmp_path):
    (tmp_path / "file").touch()
    with pytest.raises(ConfigError, match=r"^tracker\.data: "):
        TrackerSigningKey.load_or_create(tmp_path / "file")


@given(st.binary(max_size=40))
def test_base64url_round_trips_without_padding(data):
    assert decode_base64url(encode_base64url(data)) == data
    assert "=" not in encode_base64url(data)


@given(st.text(max_size=40))
def test_decoding_arbitrary_text_raises_nothing_but_value_error(word):
    try:
        decode_base64url(word)
    except ValueError:
        return
