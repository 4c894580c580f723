"""Security, inputs and outputs across brokers that share a journal on a real Kafka."""

from __future__ import annotations

import os
import random
import secrets
import signal
import threading
import time
from collections import Counter
from concurrent.futures import ThreadPoolExecutor
from types import SimpleNamespace

import httpx
import pytest
from aiokafka.admin import NewTopic
from paho.mqtt import publish
from support.applications import write_counter_profile
from support.cluster_clients import (
    PERMISSIONS,
    assert_rights_apply_to_updates,
    log_in,
    register,
    try_register,
)
from support.following import rows
from support.kafka import RunningKafka
from support.kafka_topics import administer, create_topic, produce
from support.running import free_port
from support.sharing import (
    CountingClient,
    FailoverSubscription,
    SharedDatasetCluster,
    send_update,
    wait_for_updates,
)
from support.undoing import post_undo
from support.waiting import wait_until
from support.webhooks import WebhookServer, accumulate_notifications, deduplicate_notifications

from triplewire.broker.wire.peers import PROTOCOL_HEADERS

pytestmark = [pytest.mark.slow, pytest.mark.timeout(600)]
SEED = int(os.environ.get("TRIPLEWIRE_SEED", "1"))
COUNTERS = "SELECT ?s ?n { ?s ?p ?n }"


@pytest.fixture
def webhook():
    server = WebhookServer().start()
    yield server
    server.stop()


def enable_security(sharing, folder):
    (folder / "permissions.toml").write_text(PERMISSIONS)
    sharing.configure("security.enabled=true", f"security.permissions={folder}/permissions.toml")


def set_new_cluster_key(sharing, folder):
    (folder / "cluster.key").write_text(secrets.token_hex(32))
    sharing.configure(f"security.cluster_key={folder}/cluster.key")


def add_input(sharing, folder, name, url):
    profile = write_counter_profile(folder)
    sharing.configure(f"inputs.{name}.url={url}", f"inputs.{name}.jsap={profile}", f"inputs.{name}.id=SEEN")


def send_input_messages(sharing, count):
    messages = [{"value": b'{"room": "urn:kafka", "by": 1}', "partition": number % 3} for number in range(count)]
    produce(sharing.kafka, f"{sharing.topic}-in", messages)


def get_delivered_rows(webhook):
    """Return the results that a receiver has which ignores repeated IDs, after checking that it missed no event."""
    notifications = deduplicate_notifications(list(webhook.came))
    assert [notification.sequence for notification in notifications] == list(range(len(notifications)))
    return sorted(tuple(term.value for term in row) for row in accumulate_notifications(notifications).elements())


def query_status(broker, token):
    return httpx.get(f"{broker.http}/query", params={"query": "ASK {}"}, headers=token).status_code


def test_replica_forwards_only_an_administrators_undo_and_names_the_author(sharing, tmp_path):
    enable_security(sharing, tmp_path)
    set_new_cluster_key(sharing, tmp_path)
    writer = sharing.start()
    operator = sharing.headers = log_in(writer, register(writer, "operator"))
    replica = sharing.start()
    sensor = log_in(replica, register(replica, "sensor"))
    form = {"update": "INSERT DATA { GRAPH <urn:own> { <urn:s> <urn:p> 1 } }"}
    httpx.post(f"{replica.http}/update", data=form, headers=sensor).raise_for_status()
    mistake = 1
    assert post_undo(replica, sensor, sequence=mistake, as_of=mistake).status_code == 403
    preview = post_undo(replica, operator, sequence=mistake).json()
    assert preview["author"] == "sensor"
    outcome = post_undo(replica, operator, sequence=mistake, as_of=preview["as_of"]).json()
    assert outcome["removed"] == 1
    assert post_undo(writer, operator, sequence=outcome["record"]).json()["author"] == "operator"


def test_clients_keys_and_revocations_are_shared_and_encrypted(sharing, kafka, tmp_path):
    enable_security(sharing, tmp_path)
    set_new_cluster_key(sharing, tmp_path)
    sharing.configure("journal.snapshot_bytes=4000")
    writer = sharing.start()
    operator_login = register(writer, "operator")
    sharing.configure("security.issuer=https://localhost:1")
    replica = sharing.start()
    operator = sharing.headers = log_in(replica, operator_login)
    with ThreadPoolExecutor(2) as pool:
        statuses = pool.map(lambda broker: try_register(broker, "peer").status_code, sharing.brokers)
        assert sorted(statuses) == [201, 401]
    sensor_login = register(replica, "sensor")
    httpx.post(f"{replica.http}/oauth/jwks/rotate", headers=operator).raise_for_status()
    sensor, revoked = log_in(writer, sensor_login), log_in(replica, sensor_login)
    for broker in replica, writer:
        assert_rights_apply_to_updates(broker, operator, sensor)
        assert query_status(broker, revoked) == 200
    assert httpx.post(f"{writer.http}/journal/state", headers=operator | PROTOCOL_HEADERS).status_code == 403
    form = {"token": revoked["Authorization"].split()[1]}
    httpx.post(f"{replica.http}/oauth/revoke", data=form, auth=sensor_login).raise_for_status()
    assert [query_status(broker, revoked) for broker in sharing.brokers] == [401, 401]

    wait_until(lambda: sharing.health(writer)["following"]["snapshots"] > 1)
    assert sharing.brokers.pop(0).stop() == 0
    newcomer = sharing.start()
    assert [query_status(newcomer, token) for token in (sensor, revoked)] == [200, 401]
    httpx.delete(f"{replica.http}/oauth/clients/sensor?readmit=true", headers=operator).raise_for_status()
    assert query_status(replica, log_in(newcomer, register(newcomer, "sensor"))) == 200
    assert query_status(newcomer, sensor) == 401

    stored = b"".join(path.read_bytes() for path in (kafka.folder / "data").glob(f"{sharing.topic}*/*.log"))
    assert b"client/operator" in stored
    for secret in "PRIVATE KEY", "argon2", operator_login[1], (tmp_path / "cluster.key").read_text():
        assert secret.encode() not in stored
    set_new_cluster_key(sharing, tmp_path)
    with pytest.raises(RuntimeError, match="cluster_key"):
        sharing.start()


def test_link_works_once_and_its_session_at_every_broker_until_it_is_revoked(sharing, tmp_path):
    enable_security(sharing, tmp_path)
    set_new_cluster_key(sharing, tmp_path)
    writer = sharing.start()
    operator = sharing.headers = log_in(writer, register(writer, "operator"))
    replica = sharing.start()

    def post(broker, path, form, **options):
        return httpx.post(f"{broker.http}/oauth/{path}", data=form, **options)

    form = {"invitation": post(replica, "invitations", {"name": "ann"}, headers=operator).json()["code"]}
    with ThreadPoolExecutor(2) as pool:
        responses = pool.map(lambda broker: post(broker, "session/start", form), sharing.brokers)
        accepted, refused = sorted(responses, key=lambda response: response.status_code)
    assert (accepted.status_code, refused.status_code) == (200, 400)
    cookie = {"Cookie": accepted.headers["set-cookie"].partition(";")[0]}
    for broker in sharing.brokers:
        token = post(broker, "session/renew", {"unused": ""}, headers=cookie).json()["access_token"]
        viewer = {"Authorization": f"Bearer {token}"}
        assert query_status(writer, viewer) == 200
        assert send_update(replica, "INSERT DATA { :a :p 1 }", viewer).status_code == 403
    httpx.delete(f"{replica.http}/oauth/invitations?name=ann", headers=operator).raise_for_status()
    assert post(writer, "session/renew", {"unused": ""}, headers=cookie).status_code == 204
    assert query_status(writer, viewer) == 401


def test_brokers_without_a_cluster_key_forward_updates_and_share_their_clients_once_they_get_one(sharing, tmp_path):
    enable_security(sharing, tmp_path)
    sharing.configure("follow.identity=peer", f"follow.credentials={tmp_path}/credentials.json")
    for name in "writer", "replica":
        sharing.configure(f"security.directory={tmp_path}/{name}")
        broker = sharing.start()
        credentials = register(broker, "operator")
        token = log_in(broker, credentials)
        assert send_update(broker, "INSERT DATA { :a :p [] }", token).status_code == 200
    while sharing.brokers:
        sharing.brokers.pop().stop()
    set_new_cluster_key(sharing, tmp_path)
    assert query_status(sharing.start(), token) == 200
    sharing.configure("security.directory=")
    assert query_status(sharing.start(), log_in(sharing.brokers[-1], credentials)) == 200


def test_inputs_and_outputs_run_once_and_continue_after_a_takeover(sharing, kafka, mosquitto, webhook, tmp_path):
    create_topic(kafka, f"{sharing.topic}-in", 3)
    add_input(sharing, tmp_path, "kafka", f"kafka://{kafka.address}/{sharing.topic}-in")
    add_input(sharing, tmp_path, "mqtt", f"mqtt://127.0.0.1:{mosquitto.port}/rooms")
    sharing.configure(
        f"outputs.hook.url={webhook.url}", f"outputs.hook.query={COUNTERS}", "journal.snapshot_bytes=9000"
    )
    writer, is_killed = sharing.start(), threading.Event()
    wait_until(lambda: webhook.came and "SUBSCRIBE" in mosquitto.log.read_text())
    replica = sharing.start()

    def kill_before_answering(number):
        if number == 15:
            sharing.kill(writer)
            is_killed.set()
        return 200

    webhook.answer = kill_before_answering
    send_input_messages(sharing, 45)
    publish.multiple([("rooms", '{"room": "urn:mqtt", "by": 1}', 1)] * 45, "127.0.0.1", mosquitto.port)
    assert is_killed.wait(60)
    expected = [("urn:kafka", "45"), ("urn:mqtt", "45")]
    wait_until(lambda: get_delivered_rows(webhook) == expected)
    requests = [(request.id, request.body) for request in webhook.came]
    assert requests.count(requests[15]) == 2
    assert replica.stop() == 0
    restarted = sharing.start()
    send_input_messages(sharing, 1)
    wait_until(lambda: get_delivered_rows(webhook) != expected)
    assert rows(restarted, COUNTERS) == ["urn:kafka,46", "urn:mqtt,45"]
    assert len(webhook.came) == len(requests) + 1


def cause_failure(sharing, nodes, kind, rng, clients):
    """Kill or pause one process, and bring it back once updates succeed without it."""
    target, action = kind
    if target == "kafka":
        node = rng.choice(nodes)
        (node.kill if action == "kill" else node.pause)()
        time.sleep(rng.uniform(1, 12))
        wait_for_updates(clients, 2 * len(clients))
        (node.go_on if action == "kill" else node.resume)()
        wait_until(lambda: count_in_sync_replicas(sharing.kafka) == 3, 180)
        return
    broker = sharing.writer() if rng.random() < 0.75 else rng.choice(sharing.brokers)
    sharing.brokers.remove(broker)
    broker.kill() if action == "kill" else broker.process.send_signal(signal.SIGSTOP)
    try:
        time.sleep(rng.uniform(1, 9))
        sharing.writer(but=broker)
    finally:
        if action == "pause":
            broker.process.send_signal(signal.SIGCONT)
            sharing.brokers.append(broker)
    if action == "kill":
        sharing.start(port=int(broker.http.rpartition(":")[2]))


def count_in_sync_replicas(kafka):
    topics = administer(kafka, lambda admin: admin.describe_topics())
    return min(len(partition["isr"]) for topic in topics for partition in topic["partitions"])


@pytest.mark.soak
@pytest.mark.timeout(3600)
def test_nothing_is_lost_or_doubled_while_brokers_and_kafka_nodes_are_killed_and_paused(tmp_path, webhook, request):
    rng, nodes = random.Random(SEED), RunningKafka.start_three_nodes(tmp_path / "kafka")
    for node in nodes:
        request.addfinalizer(node.kill)
    kafka = SimpleNamespace(address=",".join(node.address for node in nodes))
    sharing = SharedDatasetCluster(kafka, "journal.snapshot_bytes=500000", "journal.keep_s=0")
    request.addfinalizer(sharing.stop)
    input_topic = NewTopic(f"{sharing.topic}-in", 3, 3, None, {"min.insync.replicas": "2"})
    administer(kafka, lambda admin: admin.create_topics([input_topic]))
    enable_security(sharing, tmp_path)
    set_new_cluster_key(sharing, tmp_path)
    add_input(sharing, tmp_path, "kafka", f"kafka://{kafka.address}/{input_topic.name}")
    sharing.configure(f"outputs.hook.url={webhook.url}", f"outputs.hook.query={COUNTERS}")
    first, second, third = (sharing.start(port=free_port()) for _ in range(3))
    assert count_in_sync_replicas(kafka) == 3
    assert "min.insync.replicas" not in first.log
    sharing.headers = log_in(second, register(first, "operator"))
    token, done = sharing.headers["Authorization"].split()[1], threading.Event()
    send_update(third, "INSERT DATA { :c0 :n 0 . :c1 :n 0 . :c2 :n 0 }", sharing.headers).raise_for_status()
    subscriptions = [FailoverSubscription([broker], COUNTERS, lambda: token) for broker in sharing.brokers]
    clients = [CountingClient(sharing, f"c{number}", random.Random(rng.random()), done, 0.3) for number in range(3)]
    for client, subscription in zip(clients, subscriptions, strict=True):
        request.addfinalizer(subscription.close)
        client.start()

    failures = [(target, action) for target in ("broker", "kafka") for action in ("kill", "pause")] * 5
    rng.shuffle(failures)
    for kind in failures:
        wait_for_updates(clients, 10)
        send_input_messages(sharing, 30)
        time.sleep(rng.random() / 2)
        started_at = time.monotonic()
        cause_failure(sharing, nodes, kind, rng, clients)
        print(*kind, f"{time.monotonic() - started_at:.0f} s", flush=True)
    assert all(client.is_alive() for client in clients)
    done.set()
    for client in clients:
        client.join()

    expected = [(f"http://example.org/{client.called}", str(client.made)) for client in clients]
    expected.append(("urn:kafka", str(30 * len(failures))))
    print(expected, f"longest wait: {max(max(client.waits) for client in clients):.0f} s")
    wait_until(lambda: get_delivered_rows(webhook) == expected, 300)
    subscriptions.append(FailoverSubscription([sharing.start()], COUNTERS, lambda: token))
    request.addfinalizer(subscriptions[-1].close)
    wait_until(lambda: all(sharing.health(broker)["status"] == "ok" for broker in sharing.brokers))
    wait_until(lambda: all(subscription.rows == Counter(expected) for subscription in subscriptions))
    assert len({(each.id, each.body) for each in webhook.came}) == len({each.id for each in webhook.came})
