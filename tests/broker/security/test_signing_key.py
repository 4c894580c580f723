"""Tests for a single signing key."""

from __future__ import annotations

import json
import subprocess

import pytest
from cryptography.hazmat.primitives.asymmetric import ec, ed25519, rsa
from cryptography.hazmat.primitives.serialization import (
    BestAvailableEncryption,
    Encoding,
    NoEncryption,
    PrivateFormat,
)
from joserfc.jwk import JWKRegistry
from jwt.utils import base64url_decode
from support.requirements import program

from triplewire.broker.security.keys import SigningKey, _thumbprint


def encode_pem(private, encryption=None):
    return private.private_bytes(Encoding.PEM, PrivateFormat.PKCS8, encryption or NoEncryption())


@pytest.mark.parametrize("algorithm", ["RS256", "ES256"])
def test_key_round_trips_through_pem(algorithm):
    key = SigningKey.generate(algorithm, 12.5)
    loaded = SigningKey.from_pem(key.private_key_pem(), 12.5)
    assert (loaded.kid, loaded.algorithm, loaded.created_at, loaded.jwk()) == (
        key.kid,
        algorithm,
        12.5,
        key.jwk(),
    )


@pytest.mark.parametrize("algorithm", ["RS256", "ES256"])
def test_key_id_equals_the_jwk_thumbprint_computed_by_the_joserfc_library(algorithm):
    key = SigningKey.generate(algorithm, 0)
    assert JWKRegistry.import_key(key.jwk()).thumbprint() == key.kid


@pytest.mark.parametrize(
    ("algorithm", "members"),
    [("RS256", {"kty", "n", "e"}), ("ES256", {"kty", "crv", "x", "y"})],
)
def test_jwk_has_only_public_members(algorithm, members):
    jwk = SigningKey.generate(algorithm, 0).jwk()
    assert set(jwk) == members | {"use", "alg", "kid"}
    assert (jwk["use"], jwk["alg"]) == ("sig", algorithm)


def test_thumbprint_matches_the_example_in_rfc_7638():
    n = (
        "0vx7agoebGcQSuuPiLJXZptN9nndrQmbXEps2aiAFbWhM78LhWx4cbbfAAtVT86zwu1RK7aPFFxuhDR1L6tSoc_BJECPebWKRXjBZCi"
        "FV4n3oknjhMstn64tZ_2W-5JsGY4Hc5n9yBXArwl93lqt7_RN5w6Cf0h4QyQ5v-65YGjQR0_FDW2QvzqY368QQMicAtaSqzs8KJZgnYb"
        "9c7d0zgdAZHzu6qMQvRL5hajrn1n91CbOpbISD08qNLyrdkt-bFTWhAI4vMQFh6WeZu0fM4lFd2NcRwr3XPksINHaQ-G_xBniIqbw0Ls"
        "1jF44-csFCur-kEgU8awapJzKnqDKgw"
    )
    public = rsa.RSAPublicNumbers(65537, int.from_bytes(base64url_decode(n))).public_key()
    assert _thumbprint(public) == "NzbLsXh8uDCcd-6MNwXF4W_7noWXFZAfHkxZsRGC9Xs"


@pytest.mark.parametrize(
    ("pem", "keyword"),
    [
        (b"no key", None),
        (encode_pem(rsa.generate_private_key(65537, 1024)), "2048"),
        (encode_pem(ec.generate_private_key(ec.SECP384R1())), "P-256"),
        (encode_pem(ed25519.Ed25519PrivateKey.generate()), "P-256"),
        (encode_pem(ec.generate_private_key(ec.SECP256R1()), BestAvailableEncryption(b"x")), "encrypted"),
    ],
    ids=["text", "short", "curve", "kind", "encrypted"],
)
def test_weak_unsupported_or_encrypted_private_key_is_rejected_without_revealing_it(pem, keyword):
    with pytest.raises(ValueError, match=keyword) as caught:
        SigningKey.from_pem(pem, 0)
    assert pem.split(b"\n")[1 if b"\n" in pem else 0].decode() not in str(caught.value)


def test_repr_and_jwk_do_not_reveal_the_private_key():
    key = SigningKey.generate("ES256", 0)
    secret = key.private_key.private_numbers().private_value
    printed = repr(key) + json.dumps(key.jwk())
    assert str(secret) not in printed
    assert f"{secret:x}" not in printed
    assert "PRIVATE" not in printed


def test_openssl_reads_the_pem_file():
    pem = SigningKey.generate("RS256", 0).private_key_pem()
    result = subprocess.run(
        [program("openssl"), "pkey", "-noout", "-text"],
        input=pem,
        capture_output=True,
        check=True,
        timeout=30,
    )
    assert b"2048 bit" in result.stdout
