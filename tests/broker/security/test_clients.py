"""Tests for the database of clients and revocations."""

from __future__ import annotations

import sqlite3
from concurrent.futures import ThreadPoolExecutor

import pytest

from triplewire.broker.errors import ConfigError, EngineError, NotFound, Overloaded, Unauthorized
from triplewire.broker.security import clients as module
from triplewire.broker.security.clients import DATABASE_FILE_NAME, OAuthClientDatabase

NOW = 1_800_000_000.0
UNUSUAL_IDENTITIES = [
    "sensor",
    "a:b:c",
    "'; DROP TABLE clients; --",
    "' OR '1'='1",
    "Größe",
    "%_\\",
    "x" * 256,
    "a/../b",
]


class ManualClock:
    now = NOW

    def __call__(self):
        return self.now


@pytest.fixture
def clock():
    return ManualClock()


@pytest.fixture
def folder(tmp_path):
    return tmp_path / "security"


@pytest.fixture
def clients(folder, clock):
    opened = OAuthClientDatabase(folder, wall_clock=clock)
    yield opened
    opened.close()


def reopen_database(clients, folder, clock, **settings):
    clients.close()
    return OAuthClientDatabase(folder, wall_clock=clock, **settings)


@pytest.mark.parametrize("identity", UNUSUAL_IDENTITIES)
def test_registered_client_is_found_even_if_its_identity_has_unusual_characters(clients, identity):
    assert clients.find_active_client(identity) is None
    clients.register_client(identity, "hash")
    clients.register_client("other", "another hash")
    result = clients.find_active_client(identity)
    assert (result.client_id, result.identity, result.secret_hash) == (identity, identity, "hash")
    assert result.registered_at == NOW and result.revoked_at is None
    assert clients.find_active_client("other").secret_hash == "another hash"
    assert len(clients.list_clients()) == 2


def test_secret_hash_is_not_in_the_client_repr(clients):
    clients.register_client("sensor", "the hash")
    assert "the hash" not in repr(clients.find_active_client("sensor")) + str(clients.list_clients())


def test_identity_registers_only_once_unless_reregistration_is_allowed(clients):
    clients.check_can_register("sensor")
    clients.register_client("sensor", "first")
    for attempt in (clients.check_can_register, lambda identity: clients.register_client(identity, "second")):
        with pytest.raises(Unauthorized, match="not allowed to register") as refused:
            attempt("sensor")
        assert refused.value.code == "not_authorized_identity"
    assert clients.find_active_client("sensor").secret_hash == "first"
    clients.check_can_register("sensor", allow_reregistration=True)
    clients.register_client("sensor", "second", allow_reregistration=True)
    assert clients.find_active_client("sensor").secret_hash == "second"
    assert len(clients.list_clients()) == 1


def test_exactly_one_concurrent_registration_of_an_identity_succeeds(clients):

    def attempt(number):
        try:
            clients.register_client("sensor", f"hash {number}")
        except Unauthorized:
            return None
        return f"hash {number}"

    with ThreadPoolExecutor(8) as pool:
        winners = [secret_hash for secret_hash in pool.map(attempt, range(64)) if secret_hash is not None]
    assert winners == [clients.find_active_client("sensor").secret_hash]


def test_revoked_client_is_not_found_and_all_its_tokens_are_revoked(clients, clock):
    clients.register_client("sensor", "hash")
    clients.register_client("other", "hash")
    assert not clients.is_revoked("sensor", "jti", NOW)
    clients.revoke_client("sensor")
    assert clients.find_active_client("sensor") is None
    assert clients.is_revoked("sensor", "jti", NOW - 100)
    assert clients.is_revoked("sensor", "jti", NOW + 100)
    assert not clients.is_revoked("other", "jti", NOW - 100)
    assert [client.revoked_at for client in clients.list_clients()] == [None, NOW]
    clock.now += 10
    clients.revoke_client("sensor")
    assert clients.list_clients()[1].revoked_at == NOW


@pytest.mark.parametrize("again", [False, True])
def test_revoked_identity_cannot_register_again(clients, again):
    clients.register_client("sensor", "hash")
    clients.revoke_client("sensor")
    with pytest.raises(Unauthorized, match="not allowed to register"):
        clients.register_client("sensor", "new", allow_reregistration=again)
    with pytest.raises(Unauthorized, match="not allowed to register"):
        clients.check_can_register("sensor", allow_reregistration=again)


def test_client_revoked_with_readmit_can_register_again_but_its_old_tokens_stay_revoked(clients, clock):
    clients.register_client("sensor", "hash")
    clock.now += 10
    clients.revoke_client("sensor", readmit=True)
    assert clients.find_active_client("sensor") is None
    clients.register_client("sensor", "new")
    assert clients.find_active_client("sensor").secret_hash == "new"
    assert clients.is_revoked("sensor", "old", NOW + 10)
    assert not clients.is_revoked("sensor", "young", NOW + 10.001)


def test_revoking_an_unknown_client_raises_not_found(clients):
    for readmit in (False, True):
        with pytest.raises(NotFound):
            clients.revoke_client("nobody", readmit=readmit)
    assert not clients.is_revoked("nobody", "jti", NOW)


def test_revoking_one_token_spares_the_others_and_is_forgotten_after_it_expires(clients, clock):
    clients.revoke_token("sensor", "one", NOW + 50)
    clients.revoke_token("sensor", "expired", NOW - 1)
    clients.revoke_token("sensor", "one", NOW + 50)
    assert clients.is_revoked("sensor", "one", NOW)
    assert not clients.is_revoked("sensor", "two", NOW)
    assert not clients.is_revoked("sensor", "expired", NOW)
    clock.now += 100
    clients.revoke_token("sensor", "three", NOW + 200)
    assert list(clients._revoked_token_expiry_by_id) == ["three"]


def test_revoking_a_token_when_the_revocation_list_is_full_revokes_all_of_the_clients_tokens(clients, monkeypatch):
    monkeypatch.setattr(module, "MAX_REVOKED_TOKENS", 3)
    for number in range(5):
        clients.revoke_token("busy", f"jti {number}", NOW + 100)
    assert all(clients.is_revoked("busy", f"jti {number}", NOW) for number in range(5))
    assert clients.is_revoked("busy", "never revoked by itself", NOW)
    assert not clients.is_revoked("busy", "younger", NOW + 1)
    assert not clients.is_revoked("other", "jti", NOW)
    assert len(clients._revoked_token_expiry_by_id) == 3


def test_clients_and_revocations_survive_a_restart(clients, folder, clock):
    for identity in ("kept", "revoked", "readmitted"):
        clients.register_client(identity, f"hash of {identity}")
    clients.revoke_client("revoked")
    clients.revoke_client("readmitted", readmit=True)
    clients.revoke_token("kept", "one", NOW + 50)
    reopened_clients = reopen_database(clients, folder, clock)
    try:
        assert reopened_clients.find_active_client("kept").secret_hash == "hash of kept"
        assert reopened_clients.find_active_client("revoked") is None
        assert reopened_clients.is_revoked("revoked", "x", NOW + 1)
        assert reopened_clients.is_revoked("readmitted", "x", NOW)
        assert not reopened_clients.is_revoked("readmitted", "x", NOW + 1)
        assert reopened_clients.is_revoked("kept", "one", NOW)
        assert not reopened_clients.is_revoked("kept", "two", NOW)
    finally:
        reopened_clients.close()


def test_database_files_are_readable_only_by_their_owner(clients, folder):
    clients.register_client("sensor", "hash")
    assert folder.stat().st_mode & 0o777 == 0o700
    modes = {path.name: path.stat().st_mode & 0o777 for path in folder.iterdir()}
    assert DATABASE_FILE_NAME in modes
    assert set(modes.values()) == {0o600}


def test_world_readable_client_database_is_set_to_mode_600_on_open(clients, folder, clock):
    clients.close()
    (folder / DATABASE_FILE_NAME).chmod(0o644)
    reopen_database(clients, folder, clock).close()
    assert (folder / DATABASE_FILE_NAME).stat().st_mode & 0o777 == 0o600


def test_database_cannot_be_opened_by_two_brokers(clients, folder):
    """The second broker would miss the first broker's revocations."""
    with pytest.raises(ConfigError, match=r"security\.directory: .*clients\.db can't be used.*locked"):
        OAuthClientDatabase(folder, lock_timeout_s=0.05)
    clients.close()
    OAuthClientDatabase(folder, lock_timeout_s=0.05).close()


def test_database_with_a_newer_schema_is_rejected(clients, folder):
    clients.close()
    database = sqlite3.connect(folder / DATABASE_FILE_NAME)
    database.execute("PRAGMA user_version = 2")
    database.close()
    with pytest.raises(ConfigError, match="is of version 2, written by a newer broker; this one reads up to 1"):
        OAuthClientDatabase(folder)


@pytest.mark.parametrize("content", [b"this is no database, it is a text of more than a hundred bytes" * 3])
def test_file_that_is_not_a_database_is_rejected_and_left_unchanged(folder, content):
    folder.mkdir()
    (folder / DATABASE_FILE_NAME).write_bytes(content)
    with pytest.raises(ConfigError, match=r"clients\.db can't be used"):
        OAuthClientDatabase(folder)
    assert (folder / DATABASE_FILE_NAME).read_bytes() == content


def test_file_in_place_of_the_directory_raises_config_error(tmp_path):
    (tmp_path / "file").write_text("")
    with pytest.raises(ConfigError, match=r"security\.directory"):
        OAuthClientDatabase(tmp_path / "file")


def test_full_client_database_rejects_new_clients_but_lets_existing_ones_change_their_secret(folder, clock):
    clients = OAuthClientDatabase(folder, max_clients=2, wall_clock=clock)
    try:
        clients.register_client("one", "hash")
        clients.register_client("two", "hash")
        with pytest.raises(Overloaded, match=r"security\.clients") as refused:
            clients.register_client("three", "hash")
        assert refused.value.code == "storing_credentials"
        clients.register_client("two", "other hash", allow_reregistration=True)
        assert len(clients.list_clients()) == 2
    finally:
        clients.close()


def test_paging_lists_every_client_once_in_order(clients):
    names = sorted(f"client {number}" for number in range(25))
    for name in names:
        clients.register_client(name, "hash")
    result, after = [], ""
    while page := clients.list_clients(after, 10):
        assert len(page) <= 10
        result += [client.client_id for client in page]
        after = result[-1]
    assert result == names


def test_failed_database_write_changes_nothing(clients):
    clients.register_client("sensor", "hash")
    clients._database.execute("PRAGMA query_only = ON")
    for write in (
        lambda: clients.register_client("new", "hash"),
        lambda: clients.revoke_client("sensor"),
        lambda: clients.revoke_token("sensor", "jti", NOW + 50),
    ):
        with pytest.raises(EngineError, match=r"^cannot write to the database of registered clients$"):
            write()
    clients._database.execute("PRAGMA query_only = OFF")
    assert clients.find_active_client("new") is None
    assert clients.find_active_client("sensor") is not None
    assert not clients.is_revoked("sensor", "jti", NOW)
    clients.register_client("new", "hash")
    assert clients.find_active_client("new") is not None
