"""Storage and rotation of the keys that sign this broker's tokens, in a folder of PEM files.

A key's file name consists of its creation time, in milliseconds since the epoch, and its key ID. The newest key
signs. An older key verifies until its tokens have expired, `token_s` after its successor was created, and is then
deleted. Keys are created and deleted under the folder's lock, and files appear atomically, so several brokers can
share the folder; each reloads it on seeing an unknown key ID. Tokens are signed and verified on different threads,
so the keys are held in a tuple that is replaced as a whole, under a lock.
"""

from __future__ import annotations

import fcntl
import hashlib
import itertools
import json
import logging
import math
import os
import re
import threading
import time
from abc import ABC, abstractmethod
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from dataclasses import dataclass, field, replace
from pathlib import Path
from typing import TypeAlias

from cryptography.hazmat.primitives.asymmetric import ec, rsa
from cryptography.hazmat.primitives.asymmetric.types import PrivateKeyTypes
from cryptography.hazmat.primitives.serialization import (
    Encoding,
    NoEncryption,
    PrivateFormat,
    load_pem_private_key,
)
from jwt.algorithms import ECAlgorithm, RSAAlgorithm
from jwt.utils import base64url_encode

from triplewire.broker.config import SecurityConfig
from triplewire.broker.errors import ConfigError, TooManyRequests
from triplewire.broker.runtime.deletion_clock import MIN_STEP_S
from triplewire.broker.runtime.files import write_atomically

PrivateKey: TypeAlias = rsa.RSAPrivateKey | ec.EllipticCurvePrivateKey
PublicKey: TypeAlias = rsa.RSAPublicKey | ec.EllipticCurvePublicKey

_RSA_BITS = 2048  # the minimum of RFC 7518, 3.3
# The public members of a JWK, which also form its thumbprint, in alphabetical order (RFC 7638, 3.2).
_PUBLIC_JWK_MEMBERS = {"RSA": ("e", "kty", "n"), "EC": ("crv", "kty", "x", "y")}
_log = logging.getLogger("triplewire.broker.security")

MAX_ACTIVE_KEYS = 16  # so that repeated rotation cannot fill the disk or bloat the JWK Set
_MIN_RELOAD_INTERVAL_S = 1.0  # unknown key IDs cause a reload of the folder at most this often
_ROTATION_RETRY_DELAY_S = 60.0  # delay after a new key could not be written
_KEY_FILE_PATTERN = re.compile(r"([0-9]{1,15})-([A-Za-z0-9_-]{43})\.pem")


@dataclass(frozen=True, slots=True)
class SigningKey:
    """A key pair for signing tokens.

    `kid` is its thumbprint (RFC 7638), and `created_at` is in seconds since the epoch.
    """

    kid: str
    algorithm: str
    created_at: float
    private_key: PrivateKey = field(repr=False)
    public_key: PublicKey = field(repr=False)

    @classmethod
    def generate(cls, algorithm: str, created: float) -> SigningKey:
        """Generate a key for RS256 or ES256. An RSA key takes about a tenth of a second."""
        if algorithm == "ES256":
            return cls._from_private_key(ec.generate_private_key(ec.SECP256R1()), created)
        return cls._from_private_key(rsa.generate_private_key(public_exponent=65537, key_size=_RSA_BITS), created)

    @classmethod
    def from_pem(cls, pem: bytes, created: float) -> SigningKey:
        """Load a private key from PEM.

        Raises:
            ValueError: The data is not a private key, is encrypted, or is unsuitable for RS256 and ES256.
        """
        try:
            return cls._from_private_key(load_pem_private_key(pem, password=None), created)
        except TypeError as error:  # raised for an encrypted key
            raise ValueError("the key is encrypted") from error

    @classmethod
    def _from_private_key(cls, private: PrivateKeyTypes, created: float) -> SigningKey:
        if isinstance(private, rsa.RSAPrivateKey) and private.key_size >= _RSA_BITS:
            return cls(_thumbprint(private.public_key()), "RS256", created, private, private.public_key())
        if isinstance(private, ec.EllipticCurvePrivateKey) and isinstance(private.curve, ec.SECP256R1):
            return cls(_thumbprint(private.public_key()), "ES256", created, private, private.public_key())
        raise ValueError(f"expected an RSA key of at least {_RSA_BITS} bits or one on the curve P-256")

    def redate(self, created_at: float) -> SigningKey:
        """Return the same key with the given creation time."""
        return self if created_at == self.created_at else replace(self, created_at=created_at)

    def private_key_pem(self) -> bytes:
        """Return the private key as unencrypted PKCS #8 PEM."""
        return self.private_key.private_bytes(Encoding.PEM, PrivateFormat.PKCS8, NoEncryption())

    def jwk(self) -> dict[str, str]:
        """Return the public key as a JWK (RFC 7517), without any private members."""
        return _build_public_jwk_fields(self.public_key) | {
            "use": "sig",
            "alg": self.algorithm,
            "kid": self.kid,
        }


def _build_public_jwk_fields(public: PublicKey) -> dict[str, str]:
    if isinstance(public, rsa.RSAPublicKey):
        jwk = RSAAlgorithm.to_jwk(public, as_dict=True)
    else:
        jwk = ECAlgorithm.to_jwk(public, as_dict=True)
    return {name: jwk[name] for name in _PUBLIC_JWK_MEMBERS[jwk["kty"]]}


def _thumbprint(public: PublicKey) -> str:
    text = json.dumps(_build_public_jwk_fields(public), sort_keys=True, separators=(",", ":"))
    return base64url_encode(hashlib.sha256(text.encode("ascii")).digest()).decode("ascii")


class SigningKeys(ABC):
    """The keys that sign and verify tokens, wherever they are stored. `wall_clock` returns seconds since the epoch."""

    def __init__(self, config: SecurityConfig, wall_clock: Callable[[], float]) -> None:
        self._config = config
        self._wall_clock = wall_clock
        self._keys: tuple[SigningKey, ...] = ()  # oldest first; replaced as a whole
        self._keys_lock = threading.RLock()

    @property
    @abstractmethod
    def current_signing_key(self) -> SigningKey:
        """The key that signs new tokens."""

    @abstractmethod
    def rotate(self) -> SigningKey:
        """Create a new key for signing tokens from now on."""

    def jwks(self) -> dict[str, list[dict[str, str]]]:
        """Return the public keys in use as a JWK Set (RFC 7517, 5), with the current key first."""
        return {"keys": [key.jwk() for key in reversed(self.list_active_keys())]}

    def public_jwk_for_registration(self) -> dict[str, str]:
        """Return the current public key as in SEPA's registration response: kty, kid, and e and n or crv, x and y."""
        return {name: value for name, value in self.current_signing_key.jwk().items() if name not in {"use", "alg"}}

    def find(self, kid: str) -> SigningKey | None:
        """Return the key with ID `kid`, or None if it is unknown or all its tokens have expired."""
        return next((key for key in self.list_active_keys() if key.kid == kid), None)

    def list_active_keys(self) -> tuple[SigningKey, ...]:
        """Return the keys that may have signed tokens that are still valid."""
        cutoff = self._wall_clock() - self._config.token_s
        keys = self._keys  # read once, because another thread may rotate the keys
        return (*(key for key, successor in itertools.pairwise(keys) if successor.created_at > cutoff), *keys[-1:])

    def _check_key_count(self) -> None:
        if len(self.list_active_keys()) >= MAX_ACTIVE_KEYS:
            raise TooManyRequests(
                f"{MAX_ACTIVE_KEYS} signing keys are still in use: wait until their tokens have expired"
            )

    def _generate_key(self) -> SigningKey:
        created = math.floor(self._wall_clock() * 1000)
        if self._keys:  # the new key must sort last, even if the clock went back
            created = max(created, round(self._keys[-1].created_at * 1000) + 1)
        return SigningKey.generate(self._config.algorithm, created / 1000)

    def _plan_new_dates(self) -> list[tuple[SigningKey, SigningKey]]:
        """Return each key from a clock that was ahead, with a copy that is dated now. The copies keep the order.

        Such a key would never be rotated, and its predecessors would never retire.
        """
        now = self._wall_clock()
        pairs = []
        created_ms = math.floor(now * 1000)
        for key in self._keys:
            if key.created_at > now + MIN_STEP_S:
                pairs.append((key, key.redate(created_ms / 1000)))
            created_ms = max(created_ms, round((pairs[-1][1] if pairs else key).created_at * 1000) + 1)
        return pairs


class SigningKeyStore(SigningKeys):
    """The signing keys in `directory`/keys, with automatic rotation. `now` returns seconds since the epoch."""

    def __init__(self, directory: Path, config: SecurityConfig, now: Callable[[], float] = time.time) -> None:
        """Load the keys, and create a key if there is none for the configured algorithm.

        Raises:
            ConfigError: A file is not a valid key, or the folder is not writable.
        """
        super().__init__(config, now)
        self._folder = directory / "keys"
        self._last_reload_at = -math.inf
        self._retry_rotation_at = -math.inf
        try:
            _ensure_private_folder(directory)
            _ensure_private_folder(self._folder)
            with self._lock_folder():
                self._reload_keys()
                if not self._keys or self._keys[-1].algorithm != config.algorithm:
                    self._create_key()
                self._delete_expired_keys()
        except OSError as error:
            raise ConfigError(f"security.directory: cannot store the signing keys: {error}") from error

    @property
    def current_signing_key(self) -> SigningKey:
        """The key that signs new tokens. It is rotated once it is older than `security.key_s`."""
        newest = self._keys[-1]
        now = self._wall_clock()
        if 0 < self._config.key_s <= now - newest.created_at and now >= self._retry_rotation_at:
            self._rotate_expired_key(newest)
        self._delete_expired_keys()
        return self._keys[-1]

    def find(self, kid: str) -> SigningKey | None:
        """Return the key with ID `kid`, or None if it is unknown or all its tokens have expired."""
        self._rename_future_keys()
        key = super().find(kid)
        if key is None and not 0 <= self._wall_clock() - self._last_reload_at < _MIN_RELOAD_INTERVAL_S:
            try:
                with self._keys_lock:
                    self._reload_keys()
            except (OSError, ConfigError):
                _log.exception("cannot reload the signing keys")
            key = super().find(kid)
        return key

    def rotate(self) -> SigningKey:
        """Create a new key for signing tokens from now on. Older keys remain valid for the tokens they signed.

        Raises:
            TooManyRequests: Too many keys still have unexpired tokens.
            OSError: The key could not be written. The previous key stays current.
        """
        with self._lock_folder():
            self._reload_keys()
            self._delete_expired_keys()
            self._check_key_count()
            return self._create_key()

    def jwks(self) -> dict[str, list[dict[str, str]]]:
        """Return the public keys in use as a JWK Set (RFC 7517, 5), with the current key first."""
        self._delete_expired_keys()
        return super().jwks()

    def _rotate_expired_key(self, expired_key: SigningKey) -> None:
        try:
            with self._lock_folder():
                self._reload_keys()
                self._delete_expired_keys()
                # Another broker may have rotated the key already.
                if self._keys[-1].kid == expired_key.kid and len(self._keys) < MAX_ACTIVE_KEYS:
                    self._create_key()
        except (OSError, ConfigError):
            self._retry_rotation_at = self._wall_clock() + _ROTATION_RETRY_DELAY_S
            _log.exception("cannot store a new signing key; the old key stays in use")

    def _reload_keys(self) -> None:
        self._last_reload_at = self._wall_clock()
        loaded_keys = {key.kid: key for key in self._keys}
        keys = []
        for path in self._folder.iterdir():
            if (name := _KEY_FILE_PATTERN.fullmatch(path.name)) is None:
                continue
            try:
                created_at = int(name[1]) / 1000
                keys.append((loaded_keys.get(name[2]) or _load_key(path, created_at)).redate(created_at))
            except FileNotFoundError:  # another broker has just deleted it
                continue
        if keys or not self._keys:  # keep signing if the folder was emptied
            self._keys = tuple(sorted(keys, key=lambda key: key.created_at))

    def _create_key(self) -> SigningKey:
        key = self._generate_key()
        write_atomically(self._folder / _key_file_name(key), key.private_key_pem(), private=True)
        self._keys = (*self._keys, key)
        _log.info("created a new signing key: %s, %s", key.kid, key.algorithm)
        return key

    def _rename_future_keys(self) -> None:
        if not self._plan_new_dates():
            return
        with self._keys_lock:
            redated_keys = {}
            for key, redated in self._plan_new_dates():
                redated_keys[key.kid] = redated
                try:
                    (self._folder / _key_file_name(key)).rename(self._folder / _key_file_name(redated))
                except FileNotFoundError:  # another broker was first, and the next reload adopts its date
                    continue
                except OSError:
                    _log.exception("cannot correct the date of the signing key %s", key.kid)
            self._keys = tuple(redated_keys.get(key.kid, key) for key in self._keys)

    def _delete_expired_keys(self) -> None:
        self._rename_future_keys()
        if len(self.list_active_keys()) == len(self._keys):
            return
        with self._keys_lock:
            active_keys = self.list_active_keys()
            for key in self._keys:
                if key not in active_keys:
                    self._delete_key_file(key)
            self._keys = active_keys

    def _delete_key_file(self, key: SigningKey) -> None:
        try:
            (self._folder / _key_file_name(key)).unlink(missing_ok=True)
        except OSError:
            _log.exception("cannot delete the expired signing key %s", key.kid)

    @contextmanager
    def _lock_folder(self) -> Iterator[None]:
        """Lock the key folder, so that no other thread or broker creates or deletes keys during the block."""
        with self._keys_lock:
            fd = os.open(self._folder / ".lock", os.O_RDWR | os.O_CREAT | os.O_CLOEXEC, 0o600)
            try:
                fcntl.flock(fd, fcntl.LOCK_EX)
                yield
            finally:
                os.close(fd)


def _key_file_name(key: SigningKey) -> str:
    return f"{round(key.created_at * 1000)}-{key.kid}.pem"


def _ensure_private_folder(path: Path) -> None:
    """Create a folder that only its owner can access, or restrict an existing folder with a warning."""
    path.mkdir(mode=0o700, parents=True, exist_ok=True)
    _restrict_file_mode_to_owner(path, 0o700)


def _restrict_file_mode_to_owner(path: Path, mode: int) -> None:
    if path.stat().st_mode & 0o077:
        path.chmod(mode)
        _log.warning("restricted %s to its owner, because it holds keys; other users had access to it until now", path)


def _load_key(path: Path, created: float) -> SigningKey:
    _restrict_file_mode_to_owner(path, 0o600)
    try:
        return SigningKey.from_pem(path.read_bytes(), created)
    except ValueError as error:
        raise ConfigError(f"{path} is not a signing key: {error}") from error
