"""Logins with a name and a secret, and anonymous callers, at a follower."""

from __future__ import annotations

import signal
from contextlib import ExitStack

import httpx
import pytest
from support.cluster_clients import PERMISSIONS, assert_rights_apply_to_updates, log_in, register
from support.running import RunningBroker, free_port
from support.waiting import wait_until

pytestmark = pytest.mark.slow

ANONYMOUS = '[anonymous]\nscopes = ["query"]\nread = ["urn:own"]\n[default]\nscopes = ["query"]\n'


@pytest.fixture
def brokers(tmp_path, request):
    """A leader, and a follower that accepts its clients. The parameter gives the follower clients of its own too."""
    own_clients = f"--set=security.directory={tmp_path}/follower", "--set=security.registration=open"
    (tmp_path / "permissions.toml").write_text(PERMISSIONS + ANONYMOUS)
    port = free_port()
    url = f"http://127.0.0.1:{port}"
    common = (
        "--secure",
        f"--set=security.permissions={tmp_path}/permissions.toml",
        "--set=security.attempts_per_minute=5",
        "--set=http.trusted_proxies=127.0.0.1",
    )
    with ExitStack() as stack:
        leader = RunningBroker.start(
            *common,
            *("--http-port", str(port), f"--data={tmp_path}/leader"),
            *(f"--set=security.issuer={url}", "--set=security.reregistration=true"),
            memory=False,
        )
        stack.callback(lambda: leader.alive and leader.stop())
        follower = RunningBroker.start(
            *common,
            *(f"--follow={url}", f"--set=security.provider={url}", "--set=follow.identity=peer"),
            f"--set=follow.credentials={tmp_path}/credentials.json",
            *(own_clients if getattr(request, "param", False) else ()),
            memory=False,
        )
        stack.callback(follower.stop)
        yield leader, follower


def ask(broker, credentials, address="192.0.2.1"):
    headers = {"X-Forwarded-For": address}
    return httpx.get(f"{broker.http}/query?query=ASK{{}}", auth=credentials, headers=headers).status_code


def basic_header(credentials):
    request = next(httpx.BasicAuth(*credentials).auth_flow(httpx.Request("GET", "http://localhost")))
    return {"Authorization": request.headers["authorization"]}


def test_follower_accepts_the_secrets_of_its_leader_until_they_change(brokers):
    leader, follower = brokers
    operator, sensor = register(leader, "operator"), register(leader, "sensor")
    for _ in range(2):
        assert [ask(follower, login) for login in (sensor, sensor, None)] == [200, 200, 200]
        old_sensor, sensor = sensor, register(leader, "sensor")
        wait_until(lambda old_sensor=old_sensor: ask(follower, old_sensor) == 401)
    assert ask(follower, sensor) == 200
    httpx.delete(f"{leader.http}/oauth/clients/sensor", headers=log_in(leader, operator)).raise_for_status()
    wait_until(lambda: ask(follower, sensor) == 401)
    assert sensor[1] not in follower.log + leader.log


def test_update_with_a_password_is_forwarded_with_the_rights_and_the_name_of_its_client(brokers):
    leader, follower = brokers
    operator, sensor = register(leader, "operator"), register(leader, "sensor")
    update = {
        "data": {"update": "INSERT DATA { GRAPH <urn:own> { [] <p> 1 } }"},
        "params": {"idempotency-key": "k"},
    }
    assert httpx.post(f"{follower.http}/update", **update).headers["www-authenticate"].startswith("Basic")
    httpx.post(f"{follower.http}/update", auth=sensor, **update).raise_for_status()
    assert "idempotent-replayed" in httpx.post(f"{leader.http}/update", auth=sensor, **update).headers
    with httpx.Client(base_url=leader.http, headers=log_in(leader, operator)) as http:
        for body in "", "[]", '{"credentials": [], "address": ""}', '{"credentials": [["a", 1]], "address": ""}':
            assert http.post("/journal/passwords", content=body).status_code == 400
    assert_rights_apply_to_updates(follower, basic_header(operator), basic_header(sensor), admin_path_status=401)


def test_wrong_secrets_at_a_follower_block_only_their_address_at_both_brokers(brokers):
    leader, follower = brokers
    sensor = register(leader, "sensor")
    assert {ask(follower, ("sensor", "guess 0")) for _ in range(10)} == {401}  # which counts once
    assert ask(follower, sensor) == 200
    assert [ask(follower, ("sensor", f"guess {number}")) for number in range(6)] == [401] * 5 + [429]
    assert ask(leader, ("sensor", "guess")) == 429
    assert ask(follower, ("sensor", "guess"), "192.0.2.2") == 401
    follower.process.send_signal(signal.SIGHUP)  # empties the cache
    wait_until(lambda: "loaded the permissions" in follower.log)
    assert ask(follower, sensor) == 200


@pytest.mark.parametrize("brokers", [True], indirect=True)
def test_follower_checks_the_secrets_of_its_own_clients_itself(brokers):
    leader, follower = brokers
    local, sensor = register(follower, "local"), register(leader, "sensor")
    assert (ask(follower, sensor), ask(leader, local)) == (200, 401)
    leader.stop()
    assert (ask(follower, local), ask(follower, ("local", "guess"))) == (200, 401)


def test_follower_keeps_known_clients_while_its_leader_is_down(brokers):
    leader, follower = brokers
    operator, sensor = register(leader, "operator"), register(leader, "sensor")
    assert ask(follower, sensor) == 200
    assert leader.stop() == 0
    assert (ask(follower, sensor), ask(follower, operator), ask(follower, None)) == (200, 503, 200)
