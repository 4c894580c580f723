"""A site's logins, permissions and shapes outlast a start or a load that forgets its settings."""

from __future__ import annotations

import asyncio
import contextlib
from pathlib import Path

import httpx
import pytest
from support.running import RunningBroker
from support.waiting import wait_until

from triplewire.broker.asgi import create_app
from triplewire.broker.config import load
from triplewire.broker.errors import ConfigError, StoreError
from triplewire.broker.security.clients import OAuthClientDatabase
from triplewire.broker.security.invitations import Invitation
from triplewire.broker.security.roles import Role
from triplewire.broker.server.protection import check_protection
from triplewire.clients import cli

pytestmark = pytest.mark.slow

RECORD = Path("triplewire-data/protection.json")
SHAPES = """
@prefix sh: <http://www.w3.org/ns/shacl#> .
[] sh:targetSubjectsOf <urn:code> ; sh:property [ sh:path <urn:code> ; sh:maxLength 4 ] .
"""
VALIDATION = '[validation]\nshapes = ["shapes.ttl"]\nrefuse = true\n'


@pytest.fixture(autouse=True)
def site(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    monkeypatch.delenv("TRIPLEWIRE_URL", raising=False)
    monkeypatch.setenv("XDG_CONFIG_HOME", str(tmp_path / "config"))
    monkeypatch.setenv("XDG_STATE_HOME", str(tmp_path / "state"))
    Path("shapes.ttl").write_text(SHAPES)
    Path("broker.toml").write_text(VALIDATION)
    Path("permissions.toml").write_text("")
    Path("bad.ttl").write_text('<urn:door> <urn:code> "too long" .')


@contextlib.contextmanager
def serve(*arguments):
    """Run a broker, and kill it at the end of the block."""
    broker = RunningBroker.start(*arguments, memory=False)
    try:
        yield broker
    finally:
        broker.process.kill()
        broker.stop()


def check_start(*settings, data="triplewire-data"):
    check_protection(load(overrides=[f"store.data={data}", *settings], environment={}))


def load_bad_file():
    return cli.run(["load", "bad.ttl", "--data=triplewire-data"])


def test_logins_and_permissions_stay_until_the_owner_gives_them_up():
    with serve("--secure", "--set=security.permissions=permissions.toml", "--set=security.directory=keys"):
        assert cli.run(["unprotect", "logins"]) != 0
    with pytest.raises(RuntimeError, match="unprotect logins permissions --data triplewire-data"), serve():
        pass
    with pytest.raises(StoreError, match="unprotect permissions"):
        check_start("security.enabled=true")
    assert load_bad_file() == 0
    assert cli.run(["unprotect", "permissions"]) == 0
    with pytest.raises(StoreError, match="unprotect logins"):
        check_start()
    assert cli.run(["unprotect", "logins"]) == 0
    with serve() as broker:
        assert httpx.get(f"{broker.http}/query?query=ASK{{?s ?p ?o}}").json()["boolean"]


def test_logins_survive_a_deleted_record_a_backup_and_a_restore():
    with serve("--secure"):
        assert load_bad_file() == 0
        RECORD.unlink()
        wait_until(RECORD.exists)
    for name in ("current", "earlier"):
        assert cli.run(["backup", "--without-secrets", "--data=triplewire-data", name]) == 0
        assert cli.run(["restore", name, f"--data={name}-restored"]) == 0
        RECORD.unlink(missing_ok=True)  # as in a directory of 2.0.0
        for data in ("triplewire-data", name, f"{name}-restored"):
            with pytest.raises(StoreError, match="unprotect logins"):
                check_start(data=data)


@pytest.mark.quick
@pytest.mark.parametrize("was_given_up", [False, True])
def test_logins_that_an_earlier_release_has_added_overrule_the_record(was_given_up):
    create_earlier_site("hash")
    RECORD.write_text('{"logins": false, "permissions": false, "shapes": false}')
    if was_given_up:
        assert cli.run(["unprotect", "logins", "permissions"]) == 0
        check_start()
        with contextlib.closing(OAuthClientDatabase(RECORD.parent)) as clients:
            clients.register_client("later", "hash")
    assert cli.run(["backup", "--without-secrets", "--data=triplewire-data", "backup"]) == 0
    for data in ("triplewire-data", "backup"):
        with pytest.raises(StoreError, match="--secure"):
            check_start(data=data)
    with pytest.raises(StoreError, match="unprotect permissions"):
        check_start("security.enabled=true")
    check_start("security.enabled=true", "security.permissions=permissions.toml")


def create_earlier_site(secret_hash=None, *, is_revoked=False, directory="triplewire-data"):
    """Write a data directory with logins and without a record, whose only client has this hash."""
    assert load_bad_file() == 0
    RECORD.unlink()
    with contextlib.closing(OAuthClientDatabase(Path(directory))) as clients:
        if secret_hash is not None:
            clients.register_client("someone", secret_hash)
        if is_revoked:
            clients.revoke_client("someone")


def invite(role, expires_at=2**40, accepted_at=None):
    return Invitation(role, expires_at, "00", accepted_at).format()


@pytest.mark.parametrize(
    ("site_options", "settings", "is_refused"),
    [
        ({}, [], False),
        ({"secret_hash": invite(Role.ADMIN, accepted_at=1)}, [], False),
        ({"secret_hash": invite(Role.VIEWER, expires_at=1)}, [], False),
        ({"secret_hash": "hash", "is_revoked": True}, [], False),
        ({"secret_hash": "hash"}, ["security.permissions=permissions.toml"], False),
        ({"secret_hash": "hash"}, ["security.directory=other"], False),
        ({"secret_hash": "hash"}, [], True),
        ({"secret_hash": "hash", "directory": "keys"}, ["security.directory=keys"], True),
        ({"secret_hash": invite(Role.VIEWER)}, [], True),
        ({"secret_hash": invite(Role.EDITOR, expires_at=2, accepted_at=1)}, [], True),
        ({}, ["security.registration=open"], True),
        ({}, ["security.test_identity=true"], True),
    ],
)
def test_earlier_site_needs_a_decision_if_someone_could_gain_access(site_options, settings, is_refused):
    create_earlier_site(**site_options)
    if is_refused:
        with pytest.raises(StoreError, match="unprotect permissions"):
            check_start("security.enabled=true", *settings)
        assert not RECORD.exists()
        assert cli.run(["unprotect", "permissions"]) == 0
    check_start("security.enabled=true", *settings)


def test_new_site_needs_no_decision():
    with contextlib.closing(OAuthClientDatabase(Path("keys"))) as clients:
        clients.register_client("someone", "hash")
    check_start("security.enabled=true", "security.directory=keys", "security.registration=open")


def test_latest_client_of_a_killed_earlier_site_counts():
    with serve("--secure"):
        assert cli.run(["register", "--data=triplewire-data", "--identity=sensor"]) == 0
    RECORD.unlink()
    with pytest.raises(StoreError, match="unprotect permissions"):
        check_start("security.enabled=true")


def test_backup_of_an_earlier_release_gets_the_protections_of_its_settings(capsys):
    Path("secure.toml").write_text('[security]\nenabled = true\npermissions = "permissions.toml"\n')
    with serve("--config=secure.toml"):
        assert load_bad_file() == 0
    RECORD.unlink()
    assert cli.run(["backup", "--without-secrets", "--data=triplewire-data", "--config=secure.toml", "copy"]) == 0
    with pytest.raises(StoreError, match="unprotect permissions"):
        check_start("security.enabled=true", data="copy")
    assert cli.run(["check", "broker.toml", "--data=triplewire-data"]) == 0
    assert "unprotect logins" in capsys.readouterr().err


@pytest.mark.parametrize("is_from_earlier_release", [False, True])
def test_neither_a_start_nor_a_load_gets_past_the_shapes(is_from_earlier_release, capsys):
    with serve("--config=broker.toml"):
        assert load_bad_file() != 0
    if is_from_earlier_release:
        RECORD.unlink()
    with pytest.raises(RuntimeError, match="unprotect shapes"), serve():
        pass
    Path("codes.csv").write_text("code\ntoo long\n")
    Path("codes.yml").write_text("mappings: {m: {sources: [[codes.csv~csv]], s: 'urn:a', po: [['urn:code', $(code)]]}}")
    for command in (["load", "bad.ttl"], ["import", "--mapping=codes.yml", "--no-spark"]):
        capsys.readouterr()
        assert cli.run([*command, "--data=triplewire-data"]) != 0
        assert "unprotect shapes" in capsys.readouterr().err
    assert cli.run(["unprotect", "shapes"]) == 0
    assert load_bad_file() == 0


def test_reload_changes_whether_the_directory_needs_shapes():
    with serve("--config=broker.toml"):
        Path("broker.toml").write_text(VALIDATION.replace("true", "false"))
        assert cli.run(["reload", "--data=triplewire-data"]) == 0
        check_start()
        Path("broker.toml").write_text(VALIDATION)
        assert cli.run(["reload", "--data=triplewire-data"]) == 0
    with pytest.raises(StoreError, match="unprotect shapes"):
        check_start("validation.shapes=shapes.ttl")


def test_follower_keeps_its_logins_with_and_without_a_directory():
    with serve("--data=leader") as leader:
        following = f"follow.url={leader.http}", "store.engine=disk"
        with serve("--secure", "--data=copy", *(f"--set={setting}" for setting in following)):
            pass
    with pytest.raises(StoreError, match="unprotect logins"):
        check_start(*following, data="copy")
    with pytest.raises(ConfigError, match=r"security\.permissions"):
        check_start(following[0], "security.permissions=permissions.toml", data="")


def test_mounted_broker_keeps_the_logins_of_its_host():
    async def start(**options):
        async with create_app(store__data="data", **options).lifespan():
            pass

    for _ in range(2):
        asyncio.run(start(authorize=lambda _: None))
    with pytest.raises(StoreError, match="unprotect logins"):
        asyncio.run(start())


def test_damaged_record_opens_nothing():
    RECORD.parent.mkdir()
    RECORD.write_bytes(b"\0" * 20)
    with pytest.raises(StoreError, match=r"protection\.json"):
        check_start()


def test_load_into_a_stopped_broker_refuses_a_prefix_that_only_its_settings_have():
    assert cli.run(["load", "bad.ttl", "--data=triplewire-data", "--graph=ex:g"]) == 2
    assert cli.run(["load", "bad.ttl", "--data=triplewire-data", "--graph=<ex:g>"]) == 0
