"""The authorization server under guessing and races, and what it logs."""

from __future__ import annotations

import asyncio
import logging
import threading

import pytest
from argon2 import PasswordHasher

from triplewire.broker.errors import EngineError, TooManyRequests, Unauthorized

from .office import JSON, basic, is_error, registration_of


@pytest.fixture
def verified_hashes(monkeypatch):
    """The list of the hashes against which secrets were verified."""
    hashes = []
    verify = PasswordHasher.verify
    monkeypatch.setattr(PasswordHasher, "verify", lambda self, *args: hashes.append(args[0]) or verify(self, *args))
    return hashes


async def test_unknown_client_and_wrong_secret_both_cost_one_argon2_verification(office, verified_hashes):
    """Otherwise the response time would reveal who is registered."""
    await office.register("sensor")
    for name in ("sensor", "nobody", "x%20y", "sensor%20"):
        verified_hashes.clear()
        assert is_error(await office.token(name, "wrong"), 400, "unauthorized_client")
        assert [hashed.split("$")[1:4] for hashed in verified_hashes] == [["argon2id", "v=19", "m=64,t=1,p=1"]]


async def test_each_secret_is_verified_once(office, verified_hashes):
    secret = await office.register("sensor")
    for _ in range(3):
        assert (await office.token("sensor", secret)).status_code == 201
    assert len(verified_hashes) == 1
    for _ in range(2):
        assert is_error(await office.token("sensor", f"{secret}x"), 400, "unauthorized_client")
    assert len(verified_hashes) == 2


@pytest.mark.parametrize("name", ["sensor", "nobody", "SEPATest"])
async def test_repeated_wrong_secret_counts_once(offices, name):
    office = offices(attempts_per_minute=2, test_identity=True)
    secret = await office.register("sensor")
    responses = await asyncio.gather(*(office.token(name, "outdated") for _ in range(10)))
    assert {response.status_code for response in responses} == {400}
    assert (await office.token("sensor", secret)).status_code == 201
    assert [(await office.token(name, guess)).status_code for guess in ("second", "third")] == [400, 429]


async def test_refused_secret_is_accepted_once_it_is_the_secret_of_its_client(office, monkeypatch):
    monkeypatch.setattr(office.parts.secret_hasher, "generate_secret", lambda: "early")
    assert (await office.token("sensor", "early")).status_code == 400
    await office.register("sensor")
    assert (await office.token("sensor", "early")).status_code == 201


async def test_address_with_too_many_failures_gets_429_without_affecting_others(offices):
    office = offices(attempts_per_minute=5)
    secret = await office.register("sensor")
    for number in range(5):
        assert is_error(await office.token("sensor", f"guess {number}"), 400, "unauthorized_client")
    for response in (
        await office.token("sensor", "wrong"),
        await office.token("sensor", secret),
        await office.form_token("nobody", "wrong"),
        await office.post("/oauth/register", json=registration_of("reader"), headers=JSON),
    ):
        assert is_error(response, 429, "too_many_requests")
        assert 0 < int(response.headers["retry-after"]) <= 60
    assert (await office.token("sensor", secret, address="192.0.2.2")).status_code == 201


async def test_concurrent_guesses_cannot_exceed_the_attempt_limit(offices, verified_hashes):
    office = offices(attempts_per_minute=5)
    await office.register("sensor")
    responses = await asyncio.gather(*(office.token("sensor", f"guess {number}") for number in range(100)))
    assert {response.status_code for response in responses} == {400, 429}
    assert len(verified_hashes) <= 6  # two secrets are verified at a time


async def _wait_until_full(pool):
    while pool._remaining_capacity:
        await asyncio.sleep(0.01)


async def test_login_beyond_the_hashing_queue_gets_429_and_queued_logins_finish(office, monkeypatch):
    unblock = threading.Event()
    monkeypatch.setattr(office.parts.secret_hasher, "matches", lambda *_: unblock.wait(30))
    waiting = [asyncio.create_task(office.token("nobody", "x", address=f"10.0.0.{n}")) for n in range(102)]
    await asyncio.wait_for(_wait_until_full(office.server._secret_hashing_pool), 30)
    response = await office.token("nobody", "x")
    assert is_error(response, 429, "too_many_requests")
    assert response.headers["retry-after"] == "1"
    unblock.set()
    assert {response.status_code for response in await asyncio.gather(*waiting)} == {400}


async def test_recently_authenticated_client_is_not_locked_out_by_failures_from_its_address(offices):
    office = offices(attempts_per_minute=3)
    secret = await office.register("sensor")
    assert (await office.token("sensor", secret)).status_code == 201
    for number in range(3):
        await office.token("sensor", f"guess {number}")
    assert is_error(await office.token("sensor", "wrong"), 429, "too_many_requests")
    assert (await office.token("sensor", secret)).status_code == 201


async def test_failed_registrations_count_against_the_attempt_limit(offices):
    office = offices(attempts_per_minute=4)
    await office.register("sensor")
    for identity in ("a", "b", "sensor", "sensor"):
        response = await office.post("/oauth/register", json=registration_of(identity), headers=JSON)
        assert is_error(response, 401, "not_authorized_identity")
    response = await office.post("/oauth/register", json=registration_of("reader"), headers=JSON)
    assert is_error(response, 429, "too_many_requests")


async def test_failed_logins_of_the_test_identity_count_against_the_attempt_limit(offices):
    office = offices(attempts_per_minute=3, test_identity=True)
    for number in range(3):
        await office.token("SEPATest", f"guess {number}")
    assert is_error(await office.token("SEPATest", "wrong"), 429, "too_many_requests")


async def test_successful_logins_do_not_count_against_the_attempt_limit(offices):
    office = offices(attempts_per_minute=2, reregistration=True)
    for _ in range(5):
        secret = await office.register("sensor")
        assert (await office.token("sensor", secret)).status_code == 201


async def test_client_revoked_during_login_gets_no_token(office, monkeypatch):
    secret = await office.register("sensor")
    login = await office.server.authenticate([("sensor", secret)], "192.0.2.1")
    await office.server.revoke_client("sensor", readmit=False)
    with pytest.raises(Unauthorized, match="wrong"):
        await office.server.issue_token(login)
    assert is_error(await office.token("sensor", secret), 400, "unauthorized_client")


async def test_login_gets_no_token_if_the_client_secret_is_replaced_meanwhile(offices):
    office = offices(reregistration=True)
    login = await office.server.authenticate([("sensor", await office.register("sensor"))], "192.0.2.1")
    await office.register("sensor")
    with pytest.raises(Unauthorized, match="wrong"):
        await office.server.issue_token(login)


async def test_old_cached_secret_is_rejected_after_a_revoked_client_registers_again(office):
    old = await office.register("sensor")
    assert (await office.token("sensor", old)).status_code == 201
    await office.server.revoke_client("sensor", readmit=True)
    new = await office.register("sensor")
    assert is_error(await office.token("sensor", old), 400, "unauthorized_client")
    assert (await office.token("sensor", new)).status_code == 201


async def test_storage_failure_gets_500_with_details_only_in_the_log(office, monkeypatch, caplog):

    def fail(*_, **__):
        cause = OSError("disk full at /secret/path")
        raise EngineError("cannot write to the database of registered clients", code="storing_credentials") from cause

    monkeypatch.setattr(office.clients, "register_client", fail)
    response = await office.post("/oauth/register", json=registration_of("sensor"), headers=JSON)
    assert is_error(response, 500, "storing_credentials")
    assert "/secret/path" not in response.text
    assert "/secret/path" in caplog.text


async def test_registration_over_the_client_limit_gets_503_and_is_not_a_failed_attempt(offices):
    office = offices(registration="open", clients=2, attempts_per_minute=1)
    await office.register("one")
    await office.register("two")
    for _ in range(3):
        response = await office.post("/oauth/register", json=registration_of("three"), headers=JSON)
        assert is_error(response, 503, "storing_credentials")


async def test_secrets_and_tokens_are_neither_logged_nor_stored(office, caplog, tmp_path):
    caplog.set_level(logging.DEBUG)
    secret = await office.register("sensor")
    token = (await office.token("sensor", secret)).json()["access_token"]
    headers = {"Authorization": basic("sensor", secret)}
    await office.form_token("sensor", secret)
    await office.form_token(secret, "sensor")
    await office.token(secret, secret)
    await office.form_token("sensor", secret, client_secret=secret)
    await office.form_token("sensor", secret, scope=secret)
    await office.post("/oauth/token", content=secret, headers=JSON)
    await office.post("/oauth/token", content=secret, headers={"Content-Type": "text/plain"})
    await office.post("/oauth/token", headers=JSON | {"Authorization": f"Basic {secret}"})
    await office.post("/oauth/revoke", data={"token": f"{token}x"}, headers=headers)
    await office.post("/oauth/revoke", data={"token": token}, headers=headers)
    await office.server.revoke_client("sensor", readmit=False)
    assert "client 'sensor' registered" in caplog.text
    assert "client 'sensor' is revoked" in caplog.text
    files = b"".join(path.read_bytes() for path in (tmp_path / "security").iterdir() if path.is_file())
    assert b"argon2id" in files
    for hidden in (secret, token, token.split(".")[2], basic("sensor", secret).split()[1]):
        assert hidden not in caplog.text
        assert hidden.encode() not in files
    assert secret not in repr(await office.server.authenticate([("sensor", secret)], "192.0.2.9"))


async def test_hashing_storage_and_signing_run_outside_the_event_loop(offices, monkeypatch):
    office = offices(reregistration=True)
    threads = {}

    def watch(owner, name):
        work = getattr(owner, name)

        def watched(*args, **kwargs):
            threads.setdefault(name, set()).add(threading.current_thread().name)
            return work(*args, **kwargs)

        monkeypatch.setattr(owner, name, watched)

    for name in ("hash", "matches"):
        watch(office.parts.secret_hasher, name)
    for name in (
        "register_client",
        "check_can_register",
        "find_active_client",
        "list_clients",
        "revoke_client",
        "revoke_token",
    ):
        watch(office.clients, name)
    watch(office.tokens, "issue")
    watch(office.keys, "rotate")
    boss = await office.bearer("boss")
    secret = await office.register("sensor")
    token = (await office.token("sensor", secret)).json()["access_token"]
    headers = {"Authorization": basic("sensor", secret)}
    await office.post("/oauth/revoke", data={"token": token}, headers=headers)
    await office.post("/oauth/jwks/rotate", headers=boss)
    await office.get("/oauth/clients", headers=boss)
    await office.delete("/oauth/clients/sensor", headers=boss)
    verified_hashes = {name: threads.pop(name) for name in ("hash", "matches")}
    assert all(name.startswith("triplewire-secrets") for names in verified_hashes.values() for name in names)
    assert set(threads) == {
        "register_client",
        "check_can_register",
        "find_active_client",
        "list_clients",
        "revoke_client",
        "revoke_token",
        "issue",
        "rotate",
    }
    assert {name for names in threads.values() for name in names} == {"triplewire-clients_0"}


async def test_login_rejected_by_a_full_hashing_queue_does_not_count_as_a_failed_attempt(offices):
    office = offices(attempts_per_minute=1)
    office.server._secret_hashing_pool._remaining_capacity = 0
    with pytest.raises(TooManyRequests, match="concurrent logins"):
        await office.server.authenticate([("nobody", "x")], "192.0.2.1")
    office.parts.failed_attempt_limiter.check_address_not_blocked("192.0.2.1")
