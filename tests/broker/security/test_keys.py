"""Tests for the creation, rotation, retention and sharing of signing keys."""

from __future__ import annotations

import logging
import os
import subprocess
import sys
import threading

import pytest
from support.authorities import ManualEpochClock

from triplewire.broker.config import SecurityConfig
from triplewire.broker.errors import ConfigError, TooManyRequests
from triplewire.broker.security.keys import SigningKeyStore


@pytest.fixture
def clock():
    return ManualEpochClock()


def open_key_store(directory, clock, **settings):
    return SigningKeyStore(directory, SecurityConfig(**({"algorithm": "ES256"} | settings)), clock)


def file_mode(path):
    return path.stat().st_mode & 0o777


def published_kids(keys):
    return [jwk["kid"] for jwk in keys.jwks()["keys"]]


def test_signing_key_created_at_first_start_is_reused_after_a_restart(tmp_path, clock):
    first = open_key_store(tmp_path / "security", clock)
    reopened = open_key_store(tmp_path / "security", clock)
    assert first.current_signing_key.kid == reopened.current_signing_key.kid
    assert published_kids(reopened) == [first.current_signing_key.kid]


def test_key_files_are_private_regardless_of_the_umask(tmp_path, clock):
    before = os.umask(0)
    try:
        open_key_store(tmp_path / "a" / "security", clock)
    finally:
        os.umask(before)
    folder = tmp_path / "a" / "security" / "keys"
    assert (file_mode(folder), file_mode(folder.parent)) == (0o700, 0o700)
    assert {file_mode(path) for path in folder.iterdir()} == {0o600}


def test_world_readable_key_file_is_set_to_mode_600_with_a_warning(tmp_path, clock, caplog):
    """A copy or a volume driver may have loosened the permissions."""
    kid = open_key_store(tmp_path, clock).current_signing_key.kid
    path = next((tmp_path / "keys").glob("*.pem"))
    path.chmod(0o644)
    with caplog.at_level(logging.WARNING):
        assert open_key_store(tmp_path, clock).current_signing_key.kid == kid
    assert file_mode(path) == 0o600
    assert str(path) in caplog.text


def test_rotated_key_verifies_until_its_tokens_expire_and_is_then_deleted(tmp_path, clock):
    keys = open_key_store(tmp_path, clock, token_s=60.0)
    old = keys.current_signing_key
    clock.now += 5
    new = keys.rotate()
    assert keys.current_signing_key is new
    assert published_kids(keys) == [new.kid, old.kid]
    clock.now += 59.9
    assert keys.find(old.kid) is not None
    clock.now += 0.2
    assert keys.find(old.kid) is None
    assert published_kids(keys) == [new.kid]
    assert [path.name for path in (tmp_path / "keys").glob("*.pem")] == [f"{1_800_000_005_000}-{new.kid}.pem"]


def test_previous_signing_key_stays_available_after_a_restart_until_its_tokens_expire(tmp_path, clock):
    old = open_key_store(tmp_path, clock, token_s=60.0).current_signing_key
    open_key_store(tmp_path, clock, token_s=60.0).rotate()
    reopened = open_key_store(tmp_path, clock, token_s=60.0)
    assert reopened.find(old.kid) is not None
    clock.now += 61
    assert open_key_store(tmp_path, clock, token_s=60.0).find(old.kid) is None


def test_key_rotates_automatically_after_its_lifetime(tmp_path, clock):
    keys = open_key_store(tmp_path, clock, key_s=100.0, token_s=10.0)
    first = keys.current_signing_key
    clock.now += 99
    assert keys.current_signing_key is first
    clock.now += 1
    assert keys.current_signing_key is not first
    assert first.kid in published_kids(keys)


def test_key_lifetime_of_zero_disables_automatic_rotation(tmp_path, clock):
    keys = open_key_store(tmp_path, clock, key_s=0.0)
    first = keys.current_signing_key
    clock.now += 1e9
    assert keys.current_signing_key is first


def test_changed_algorithm_creates_a_new_key_and_keeps_the_old_key(tmp_path, clock):
    old = open_key_store(tmp_path, clock).current_signing_key
    keys = open_key_store(tmp_path, clock, algorithm="RS256")
    assert keys.current_signing_key.algorithm == "RS256"
    assert keys.find(old.kid) is not None


def test_rotation_is_rejected_while_too_many_keys_are_active(tmp_path, clock):
    keys = open_key_store(tmp_path, clock, token_s=60.0)
    for _ in range(15):
        keys.rotate()
    with pytest.raises(TooManyRequests):
        keys.rotate()
    assert len(published_kids(keys)) == 16
    clock.now += 61
    keys.rotate()
    assert len(published_kids(keys)) == 2


def test_newly_rotated_key_is_used_for_signing_even_if_the_clock_went_back(tmp_path, clock):
    keys = open_key_store(tmp_path, clock)
    clock.now -= 1000
    new = keys.rotate()
    assert keys.current_signing_key is new
    assert open_key_store(tmp_path, clock).current_signing_key.kid == new.kid


def test_unknown_key_id_triggers_a_rate_limited_reload_of_the_key_folder(tmp_path, clock):
    first, other = open_key_store(tmp_path, clock), open_key_store(tmp_path, clock)
    assert first.find("unknown") is None
    new = other.rotate()
    assert first.find(new.kid) is None  # the folder was just reloaded
    clock.now += 1.1
    assert first.find(new.kid) is not None
    assert first.current_signing_key.kid == new.kid


@pytest.mark.parametrize("kid", ["", "../../etc/passwd", "/etc/passwd", "x\0y", "*", "a" * 8000])
def test_key_lookup_with_a_path_like_key_id_finds_nothing(tmp_path, clock, kid):
    assert open_key_store(tmp_path, clock).find(kid) is None


def test_jwk_returned_at_registration_has_only_the_public_key_fields_and_key_id(tmp_path, clock):
    keys = open_key_store(tmp_path, clock, algorithm="RS256")
    assert set(keys.public_jwk_for_registration()) == {"kty", "e", "n", "kid"}
    assert keys.public_jwk_for_registration()["kid"] == keys.current_signing_key.kid
    assert set(open_key_store(tmp_path / "ec", clock).public_jwk_for_registration()) == {
        "kty",
        "crv",
        "x",
        "y",
        "kid",
    }


def test_invalid_key_file_raises_config_error_with_its_path(tmp_path, clock):
    open_key_store(tmp_path, clock)
    path = tmp_path / "keys" / f"1-{'a' * 43}.pem"
    path.write_text("nonsense")
    with pytest.raises(ConfigError, match=str(path)):
        open_key_store(tmp_path, clock)


def test_unwritable_key_folder_raises_config_error(tmp_path, clock):
    (tmp_path / "file").write_text("")
    with pytest.raises(ConfigError, match=r"security\.directory"):
        open_key_store(tmp_path / "file", clock)


def test_partly_written_and_unrelated_files_in_the_key_folder_are_ignored(tmp_path, clock):
    kid = open_key_store(tmp_path, clock).current_signing_key.kid
    (tmp_path / "keys" / f"{2_000_000_000_000}-{'a' * 43}.new").write_bytes(b"-----BEGIN")
    (tmp_path / "keys" / "README").write_text("hello")
    assert open_key_store(tmp_path, clock).current_signing_key.kid == kid


def test_failed_key_write_keeps_the_old_key_and_delays_the_retry(tmp_path, clock, monkeypatch):
    keys = open_key_store(tmp_path, clock, key_s=100.0)
    first, write_attempts = keys.current_signing_key, []

    def full(*_, **__):
        write_attempts.append(1)
        raise OSError(28, "No space left on device")

    monkeypatch.setattr("triplewire.broker.security.keys.write_atomically", full)
    clock.now += 101
    assert keys.current_signing_key is first
    assert keys.current_signing_key is first
    assert len(write_attempts) == 1
    monkeypatch.undo()
    clock.now += 61
    assert keys.current_signing_key is not first


STARTUP_SCRIPT = """
import sys
import threading
import time
from pathlib import Path
from triplewire.broker.config import SecurityConfig
from triplewire.broker.security.keys import SigningKeyStore
sys.stdin.readline()
print(*(jwk["kid"] for jwk in SigningKeyStore(Path(sys.argv[1]), SecurityConfig()).jwks()["keys"]), flush=True)
"""


@pytest.mark.slow
def test_brokers_starting_concurrently_share_one_key(tmp_path):
    processes = [
        subprocess.Popen(
            [sys.executable, "-P", "-c", STARTUP_SCRIPT, str(tmp_path / "security")],
            stdin=subprocess.PIPE,
            stdout=subprocess.PIPE,
            text=True,
        )
        for _ in range(4)
    ]
    for process in processes:
        process.stdin.write("go\n")
        process.stdin.flush()
    printed_kids = {process.communicate(timeout=60)[0].strip() for process in processes}
    (path,) = (tmp_path / "security" / "keys").glob("*.pem")
    assert printed_kids == {path.stem.partition("-")[2]}


@pytest.mark.slow
def test_concurrent_rotation_and_lookup_never_miss_a_key(tmp_path, clock):
    keys = open_key_store(tmp_path, clock, key_s=100.0, token_s=300.0)
    missed, done, checked = [], threading.Event(), threading.Event()

    def checks():
        while not done.is_set():
            keys.jwks()
            kid = keys.current_signing_key.kid
            if keys.find(kid) is None:
                missed.append(kid)
            checked.set()

    checking = threading.Thread(target=checks, daemon=True)
    checking.start()
    signing_keys = []
    for _ in range(60):
        checked.clear()
        assert checked.wait(30)  # no key expires in the middle of a check
        clock.now += 101
        key = keys.current_signing_key
        if not signing_keys or signing_keys[-1] is not key:
            signing_keys.append(key)
    done.set()
    checking.join()
    assert missed == []
    assert len(signing_keys) > 20
    assert [key.created_at for key in signing_keys] == sorted(key.created_at for key in signing_keys)
    assert len({key.kid for key in signing_keys}) == len(signing_keys)


def test_automatic_key_rotation_stops_at_16_active_keys(tmp_path, clock):
    keys = open_key_store(tmp_path, clock, key_s=1.0, token_s=3600.0)
    for _ in range(40):
        clock.now += 1
        assert keys.find(keys.current_signing_key.kid)
    assert len(published_kids(keys)) == 16


@pytest.mark.parametrize("restarts", [False, True])
def test_key_from_a_clock_that_was_ahead_does_not_keep_old_keys_alive(tmp_path, clock, restarts):
    keys, other_broker = (open_key_store(tmp_path, clock, token_s=600) for _ in range(2))
    clock.now += 10 * 365 * 86_400
    future_key = keys.rotate()
    assert other_broker.find(future_key.kid) is not None
    clock.now -= 10 * 365 * 86_400
    if restarts:
        keys = open_key_store(tmp_path, clock, token_s=600)
    newest = keys.rotate()
    assert published_kids(keys)[:2] == [newest.kid, future_key.kid]
    assert other_broker.find(newest.kid) is not None
    clock.now += 601
    for store in (keys, other_broker, open_key_store(tmp_path, clock, token_s=600)):
        assert published_kids(store) == [newest.kid]
    assert len(list((tmp_path / "keys").glob("*.pem"))) == 1
