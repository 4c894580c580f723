"""Tests of the credentials file."""

import json
import os
import stat
import threading
from pathlib import Path

import pytest

from triplewire.broker.errors import ClientError
from triplewire.clients.auth.credentials import CredentialsFile, StoredCredentials, default_credentials_path

URL = "https://broker:8443/oauth/token"
ANN = StoredCredentials("Ann", "ann", "s3cret", "t0ken", 1234.5)


@pytest.fixture
def file(tmp_path):
    return CredentialsFile(tmp_path / "new" / "folder" / "credentials.json")


def mode(path):
    return stat.S_IMODE(path.stat().st_mode)


def test_saved_credentials_are_read_by_broker_and_identity(file):
    bob = StoredCredentials("Bob", "bob", "other")
    file.save(URL, ANN)
    file.save(URL, bob)
    file.save("https://elsewhere/token", StoredCredentials("Ann", "x", "y"))

    assert CredentialsFile(file.path).read(URL, "Ann") == ANN
    assert file.read(URL, "Bob") == bob
    assert file.read("https://elsewhere/token", "Ann").client_id == "x"
    assert file.identities(URL) == ["Ann", "Bob"]
    assert file.read("https://nowhere", "Ann") is None
    assert file.read(URL, "Cid") is None


def test_remove_deletes_only_one_entry(file):
    file.save(URL, ANN)
    file.save("https://elsewhere/token", ANN)

    assert file.remove(URL, "Ann")
    assert not file.remove(URL, "Ann")
    assert list(json.loads(file.path.read_text())) == ["https://elsewhere/token"]


def test_file_and_folder_are_private_regardless_of_umask(file):
    before = os.umask(0)
    try:
        file.save(URL, ANN)
        assert (mode(file.path), mode(file.path.parent)) == (0o600, 0o700)
        file.save(URL, StoredCredentials("Bob", "b", "b"))
    finally:
        os.umask(before)

    assert mode(file.path) == 0o600


@pytest.mark.parametrize("others", [0o640, 0o604, 0o620, 0o602])
def test_file_accessible_to_others_is_refused_with_chmod_hint(file, others):
    file.save(URL, ANN)
    file.path.chmod(others)

    for use in (lambda: file.read(URL, "Ann"), lambda: file.save(URL, ANN), lambda: file.remove(URL, "Ann")):
        with pytest.raises(ClientError, match=r"chmod 600 .*credentials\.json") as raised:
            use()
        assert "s3cret" not in str(raised.value)


@pytest.mark.parametrize(
    "text",
    ["", "[]", '{"a":1}', "{", "[" * 100_000, '{"https://broker:8443/oauth/token":{"Ann":{"s3cret":1}}}'],
)
def test_invalid_file_raises_without_quoting_or_overwriting_it(file, text):
    file.path.parent.mkdir(parents=True)
    file.path.write_text(text)
    file.path.chmod(0o600)

    with pytest.raises(ClientError, match=r"credentials\.json") as raised:
        file.read(URL, "Ann")

    assert "s3cret" not in str(raised.value) + repr(raised.value.__cause__)
    assert file.path.read_text() == text


def test_failed_write_keeps_old_content_and_leaves_no_temporary_file(file, monkeypatch):
    file.save(URL, ANN)

    def full(_):
        raise OSError(28, "No space left on device")

    monkeypatch.setattr(os, "fsync", full)
    with pytest.raises(OSError, match="No space"):
        file.save(URL, StoredCredentials("Bob", "b", "b"))

    assert file.identities(URL) == ["Ann"]
    assert [path.name for path in file.path.parent.iterdir()] == ["credentials.json"]


def test_concurrent_saves_lose_no_entry(file):
    names = [f"name {number}" for number in range(20)]
    threads = [
        threading.Thread(
            target=lambda name=name: CredentialsFile(file.path).save(URL, StoredCredentials(name, name, "s"))
        )
        for name in names
    ]
    for thread in threads:
        thread.start()
    for thread in threads:
        thread.join(30)

    assert file.identities(URL) == sorted(names)


def test_saving_through_symlink_updates_its_target_and_keeps_the_link(file, tmp_path):
    file.save(URL, ANN)
    link = tmp_path / "link.json"
    link.symlink_to(file.path)

    CredentialsFile(link).save(URL, StoredCredentials("Bob", "b", "b"))

    assert link.is_symlink()
    assert file.identities(URL) == ["Ann", "Bob"]


def test_repr_hides_secret_and_token():
    assert "s3cret" not in repr(ANN)
    assert "t0ken" not in repr(ANN)


def test_default_path_follows_xdg_and_ignores_relative_config_home():
    assert default_credentials_path({"XDG_CONFIG_HOME": "/home/x/conf"}) == Path(
        "/home/x/conf/triplewire/credentials.json"
    )
    default_path = Path("~/.config/triplewire/credentials.json").expanduser()
    assert default_credentials_path({}) == default_credentials_path({"XDG_CONFIG_HOME": "rel"}) == default_path
