"""What keeps a session valid and what ends it: keys, upgrades, cookies and the clock, against real brokers."""

from __future__ import annotations

import contextlib
import hashlib
import hmac
import shutil
import sqlite3
import stat
import time

import jwt
import pytest
from support.secured import SecuredBroker
from support.wrong_clock import WrongClock

from .browsers import INSERT, Browser, bearer, query, revoke


@pytest.fixture(scope="module")
def secured(tmp_path_factory):
    with SecuredBroker(tmp_path_factory.mktemp("sessions"), "security.registration=open") as broker:
        yield broker


def sign_with_stored_hash(security_directory, client_id):
    """Return the cookie of version 0.3.0, for which the content of `clients.db` was enough."""
    with contextlib.closing(sqlite3.connect(security_directory / "clients.db")) as database:
        [(secret_hash,)] = database.execute("SELECT secret_hash FROM clients WHERE client_id = ?", (client_id,))
    key = hmac.digest(secret_hash.encode(), b"triplewire session", "sha256")
    claims = {"sub": client_id, "jti": f"of {client_id}", "iat": time.time(), "exp": time.time() + 600}
    return {
        f"__Secure-triplewire-session-{hashlib.sha256().hexdigest()[:8]}": jwt.encode(claims, jwt.Key.from_secret(key))
    }


def renew(broker, cookies):
    return Browser(broker, cookies).post("renew").status_code


@pytest.mark.slow
def test_stored_hash_signs_no_session(tmp_path):
    with SecuredBroker(tmp_path) as broker:
        browser = Browser(broker)
        browser.post("start", client_id="admin", client_secret=broker.secret("admin"))
    [(old_name, forged)] = sign_with_stored_hash(broker.security_directory, "admin").items()
    with SecuredBroker(tmp_path) as broker:
        assert [renew(broker, {name: forged}) for name in (old_name, *browser.cookies)] == [204, 204]
        broker.http.post("/oauth/jwks/rotate", headers=bearer(Browser(broker, browser.cookies).post("renew")))
        assert renew(broker, browser.cookies) == 200
        assert "session.key" not in broker.running.log
    assert stat.S_IMODE((broker.security_directory / "keys" / "session.key").stat().st_mode) == 0o600


@pytest.mark.slow
def test_deleting_the_keys_locks_out_a_copy_of_the_directory(tmp_path):
    """These are the manual's steps after a leak. A broker that runs on the copy makes whatever the copy can sign."""
    original, copy = tmp_path / "original", tmp_path / "copy"
    original.mkdir()
    issuer = "security.issuer=https://broker.example"
    with SecuredBroker(original, issuer) as broker:
        credentials = {"client_id": "admin", "client_secret": broker.secret("admin")}
        unused_link, owner_headers = broker.invite("ann"), broker.owner_headers()
        shutil.copytree(broker.security_directory, copy / "security")
    with SecuredBroker(copy, issuer) as broker:
        thief = Browser(broker)
        stolen_headers = bearer(thief.post("start", **credentials))

    def try_the_copy(broker):
        return query(broker, stolen_headers).status_code, renew(broker, thief.cookies)

    with SecuredBroker(original, issuer) as broker:
        assert try_the_copy(broker) == (200, 200)
    shutil.rmtree(broker.security_directory / "keys")
    with SecuredBroker(original, issuer) as broker:
        assert try_the_copy(broker) == (401, 204)
        assert broker.http.get("/oauth/invitations", headers=owner_headers).status_code == 401
        assert Browser(broker).post("start", **credentials).status_code == 200
        assert Browser(broker).accept(unused_link).status_code == 200


@pytest.mark.slow
def test_start_without_the_session_key_names_the_people_who_need_a_new_link(tmp_path):
    with SecuredBroker(tmp_path) as broker:
        for name in "wall", "gone":
            Browser(broker).accept(broker.invite(name))
        revoke(broker, "gone")
    (broker.security_directory / "keys" / "session.key").unlink()
    with SecuredBroker(tmp_path) as broker:
        [warning] = (line for line in broker.running.log.splitlines() if "session.key" in line)
        assert ("'wall'" in warning, "'gone'" in warning) == (True, False)


def test_damaged_session_key_prevents_the_start(tmp_path):
    (tmp_path / "security" / "keys").mkdir(parents=True)
    (tmp_path / "security" / "keys" / "session.key").touch()
    with pytest.raises(RuntimeError, match=r"session\.key"):
        SecuredBroker(tmp_path)


def test_another_host_of_the_domain_cannot_supply_the_session(secured):
    victim, intruder = Browser(secured), Browser(secured)
    attributes = victim.accept(secured.invite("victim")).headers["set-cookie"].split("; ")
    assert attributes[0].startswith("__Host-")
    assert {"Path=/", "Secure"} <= set(attributes)
    intruder.accept(secured.invite("intruder"))
    [(name, own)], [foreign] = victim.cookies.items(), intruder.cookies.values()
    for header in f"{name}={own}; {name}={foreign}", f"\N{NO-BREAK SPACE}{name}={foreign}":
        assert victim.post("renew", {"Cookie": header.encode("latin-1")}).status_code == 204


def test_longest_name_has_a_usable_token_and_cookie(secured):
    emoji = "\N{GRINNING FACE}"
    browser = Browser(secured)
    response = browser.accept(secured.invite(emoji * 128))
    assert query(secured, bearer(response)).status_code == 200
    assert len(response.headers["set-cookie"]) < 4096
    name = emoji * 129
    assert (
        secured.http.post("/oauth/invitations", data={"name": name}, headers=secured.owner_headers()).status_code == 400
    )
    registration = {"register": {"client_identity": name, "grant_types": ["client_credentials"]}}
    assert secured.http.post("/oauth/register", json=registration).status_code == 400


def test_refusal_of_an_origin_shows_the_host_header_that_differs(secured):
    response = Browser(secured).post("renew", {"Origin": "http://localhost:8080", "Host": "proxy.localhost"})
    assert response.status_code == 403
    assert "proxy.localhost" in response.json()["error_description"]


@contextlib.contextmanager
def start_with_clock(directory):
    """Yield a broker, and a function that sets the offset of its clock."""
    clock = WrongClock(directory / "clock")
    # A fork can inherit the lock of libfaketime while a thread holds it.
    with SecuredBroker(directory, "scheduler.reader_isolation=thread", env=clock.env) as broker:
        yield broker, clock.set


@pytest.mark.slow
@pytest.mark.parametrize("offset", ["-5m", "-40d"])
def test_token_stays_revoked_although_the_clock_was_behind(tmp_path, offset):
    with start_with_clock(tmp_path) as (broker, set_clock):
        editor = broker.invited_headers("ann", "editor")
        set_clock(offset)
        broker.invite("ann", "viewer")
        set_clock("+0")
        browser = Browser(broker)
        browser.accept(broker.invite("bob"))
        browser.post("end")  # purges expired revocations
        assert broker.update(INSERT, editor).status_code == 401


@pytest.mark.slow
def test_link_from_a_clock_that_was_ahead_logs_in(tmp_path):
    with start_with_clock(tmp_path) as (broker, set_clock):
        broker.invite("ann")
        set_clock("+1h")
        link = broker.invite("ann")
        set_clock("+0")
        browser = Browser(broker)
        assert query(broker, bearer(browser.accept(link))).status_code == 200
        headers = bearer(browser.post("renew"))
        assert query(broker, headers).status_code == 200
        broker.invite("ann")
        assert query(broker, headers).status_code == 401


@pytest.mark.slow
def test_clock_that_is_behind_neither_shortens_a_session_nor_undoes_a_logout(tmp_path):
    with start_with_clock(tmp_path) as (broker, set_clock):
        display, laptop, other = Browser(broker), Browser(broker), Browser(broker)
        for number, browser in enumerate((display, laptop, other)):
            browser.accept(broker.invite(f"person {number}"))
        copied_cookies = dict(laptop.cookies)
        set_clock("-40d")
        assert display.post("renew").status_code == 200
        laptop.post("end")
        set_clock("+0")
        other.post("end")  # purges expired revocations
        assert (renew(broker, display.cookies), renew(broker, copied_cookies)) == (200, 204)
