"""Brokers on a real Kafka that is run like a managed one: with ACLs, a topic policy, certificates and OAuth."""

from __future__ import annotations

import secrets
import subprocess
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from http.server import BaseHTTPRequestHandler

import httpx
import jwt
import pytest
from aiokafka.cluster import ClusterMetadata
from aiokafka.conn import create_conn
from aiokafka.errors import KafkaError
from aiokafka.protocol.admin import CreateAclsRequest, DescribeAclsRequest
from support.certificates import LocalAuthority
from support.following import dataset, following, update
from support.kafka import RunningKafka, require_kafka_jars
from support.kafka_topics import administer, consume, create_journal_topics, create_topic, produce
from support.quiet_server import QuietServer
from support.requirements import program
from support.running import RunningBroker, free_port
from support.sharing import send_update
from support.waiting import wait_until

from triplewire.broker.config import JournalConfig
from triplewire.broker.replication.topic_admin import REFUSALS, TopicAdmin
from triplewire.clients.kafka.journal import KafkaJournalTopics

pytestmark = [pytest.mark.slow, pytest.mark.timeout(120)]

POLICY = """
public class Policy implements org.apache.kafka.server.policy.CreateTopicPolicy {
    public void configure(java.util.Map<String, ?> settings) {}
    public void close() {}
    public void validate(RequestMetadata request) {
        int size = Integer.parseInt(request.configs().getOrDefault("max.message.bytes", "0"));
        if (size > 8388608 || request.topic().equals("reserved"))
            throw new org.apache.kafka.common.errors.PolicyViolationException("ask the platform team");
    }
}
"""
TENANT_VALIDATOR = """
import javax.security.auth.callback.*;
import org.apache.kafka.common.security.oauthbearer.OAuthBearerExtensionsValidatorCallback;
import org.apache.kafka.common.security.oauthbearer.internals.unsecured.OAuthBearerUnsecuredValidatorCallbackHandler;

public class TenantValidator extends OAuthBearerUnsecuredValidatorCallbackHandler {
    public void handle(Callback[] callbacks) throws UnsupportedCallbackException {
        var expected = java.util.Map.of("logicalCluster", "lkc-1", "identityPoolId", "pool-2");
        if (!(callbacks[0] instanceof OAuthBearerExtensionsValidatorCallback check))
            super.handle(callbacks);
        else if (!check.inputExtensions().map().equals(expected))
            check.error("logicalCluster", "unknown tenant");
    }
}
"""
LISTENERS = (
    "PLAINTEXT://127.0.0.1:{{port}},CONTROLLER://127.0.0.1:{{controller}},SSL://127.0.0.1:{tls},"
    "OAUTH://127.0.0.1:{oauth},TENANT://127.0.0.1:{tenant}"
)
SETTINGS = f"""
listeners={LISTENERS}
advertised.listeners={LISTENERS}
listener.security.protocol.map=PLAINTEXT:PLAINTEXT,CONTROLLER:PLAINTEXT,SSL:SSL,OAUTH:SASL_PLAINTEXT,TENANT:SASL_PLAINTEXT
sasl.enabled.mechanisms=OAUTHBEARER
listener.name.oauth.oauthbearer.sasl.jaas.config=org.apache.kafka.common.security.oauthbearer.OAuthBearerLoginModule \
required unsecuredLoginStringClaim_sub="kafka";
listener.name.tenant.oauthbearer.sasl.jaas.config=org.apache.kafka.common.security.oauthbearer.OAuthBearerLoginModule \
required unsecuredLoginStringClaim_sub="kafka";
listener.name.tenant.oauthbearer.sasl.server.callback.handler.class=TenantValidator
ssl.client.auth=required
ssl.keystore.type=PEM
ssl.keystore.location=keys.pem
ssl.truststore.type=PEM
ssl.truststore.location=ca.pem
authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer
super.users=User:ANONYMOUS;User:CN=localhost;User:root
auto.create.topics.enable=false
create.topic.policy.class.name=Policy
"""
TOPIC, GROUP, TRANSACTIONAL_ID = 2, 3, 5
READ, WRITE, DELETE, DESCRIBE, DESCRIBE_CONFIGS = 3, 4, 6, 8, 10
PREFIXED, ALLOW = 4, 3


@pytest.fixture(scope="module")
def ports():
    return {"tls": free_port(), "oauth": free_port(), "tenant": free_port()}


@pytest.fixture(scope="module")
def kafka(tmp_path_factory, ports):
    folder = tmp_path_factory.mktemp("kafka")
    authority = LocalAuthority(folder)
    (folder / "keys.pem").write_text(authority.key.read_text() + authority.certificate.read_text())
    (folder / "Policy.java").write_text(POLICY)
    (folder / "TenantValidator.java").write_text(TENANT_VALIDATOR)
    sources = ["Policy.java", "TenantValidator.java"]
    subprocess.run([program("javac"), "-cp", f"{require_kafka_jars()}/*", *sources], cwd=folder, check=True)
    running = RunningKafka.start(folder, overrides=SETTINGS.format(**ports))
    yield running
    running.kill()


def make_token(user, lifetime_s=3600):
    """Make a token for Kafka's built-in validator, which takes unsigned tokens."""
    return jwt.encode({"sub": user, "exp": int(time.time()) + lifetime_s}, None, "none")


def allow(sharing, resource, *operations, prefix=""):
    async def create_acls(_):
        host, port = sharing.kafka.address.split(":")
        connection = await create_conn(host, int(port))
        for operation in operations:
            acl = (resource, prefix or sharing.topic, PREFIXED, "User:app", "*", operation, ALLOW)
            await connection.send(CreateAclsRequest(*acl))
            # Kafka responds once its controller has the ACL, and enforces the ACL a little later.
            while not (await connection.send(DescribeAclsRequest(*acl))).resources:
                pass
        connection.close()

    administer(sharing.kafka, create_acls)


def assert_start_fails(sharing, reason):
    with pytest.raises(RuntimeError, match=reason) as failure:
        sharing.start()
    assert "Traceback" not in str(failure.value)


def test_start_names_each_missing_right_and_works_with_the_documented_ones(sharing, kafka, ports, tmp_path):
    token = tmp_path / "token"
    sharing.configure(
        f"journal.kafka=127.0.0.1:{ports['oauth']}", "journal.sasl=OAUTHBEARER", f"journal.secret={token}"
    )
    token.write_text(make_token("app", lifetime_s=-60))
    assert_start_fails(sharing, "invalid_token")
    token.write_text(make_token("app"))
    allow(sharing, TOPIC, READ, WRITE, DELETE)
    assert_start_fails(sharing, "TopicAuthorizationFailed.*DescribeConfigs")
    allow(sharing, TOPIC, DESCRIBE_CONFIGS)
    assert_start_fails(sharing, "TopicAuthorizationFailed.*cannot create")
    create_journal_topics(kafka, sharing.topic)
    assert_start_fails(sharing, f"Write on the transactional ID {sharing.topic}")
    allow(sharing, TRANSACTIONAL_ID, WRITE)
    assert_start_fails(sharing, f"Read on the consumer group {sharing.topic}")
    allow(sharing, GROUP, READ)
    update(sharing.start(), "INSERT DATA { :a :p 1 }")


def test_connectors_name_each_missing_acl_and_work_with_the_documented_ones(sharing, kafka, ports, tmp_path, request):
    source, target = f"{sharing.topic}-in", f"{sharing.topic}-out"
    create_topic(kafka, source, 1)
    create_topic(kafka, target, 1)
    produce(kafka, source, [{"value": b'{"n": 42}'}])
    (tmp_path / "token").write_text(make_token("app"))
    settings = ["inputs.a.update=INSERT DATA { [] <urn:n> ?n }", "outputs.a.query=SELECT ?n { ?s <urn:n> ?n }"]
    settings.append("inputs.a.bindings=n=n")
    for path, topic in (("inputs.a", source), ("outputs.a", target)):
        url = f"kafka://127.0.0.1:{ports['oauth']}/{topic}"
        settings += [f"{path}.url={url}", f"{path}.sasl=OAUTHBEARER", f"{path}.secret={tmp_path}/token"]
    broker = RunningBroker.start(*(f"--set={setting}" for setting in settings))
    request.addfinalizer(broker.stop)

    def wait_for_advice(section, advice):
        def read_trouble():
            return httpx.get(f"{broker.http}/health").json()[section]["of"]["a"]["trouble"]

        wait_until(lambda: advice in read_trouble(), message=read_trouble)

    wait_for_advice("inputs", f"Read on the topic {source}")
    wait_for_advice("outputs", "Write on the transactional ID triplewire-")
    allow(sharing, TOPIC, DESCRIBE)
    allow(sharing, TRANSACTIONAL_ID, WRITE, prefix="triplewire-")
    wait_for_advice("inputs", "Read on the consumer group triplewire-")
    wait_for_advice("outputs", "Read on the consumer group triplewire-")
    allow(sharing, TOPIC, WRITE, prefix=target)
    allow(sharing, GROUP, READ, prefix="triplewire-")
    wait_for_advice("inputs", f"Read on the topic {source}")
    wait_for_advice("outputs", f"Read on the topic {target}")
    allow(sharing, TOPIC, READ)
    wait_until(lambda: b'"42"' in b"".join(consume(kafka, target)))


def test_sasl_extensions_are_sent_with_the_token(sharing, kafka, ports, tmp_path):
    token = tmp_path / "token"
    token.write_text(make_token("root"))
    sharing.configure(
        f"journal.kafka=127.0.0.1:{ports['tenant']}", "journal.sasl=OAUTHBEARER", f"journal.secret={token}"
    )
    assert_start_fails(sharing, "unknown tenant")
    sharing.configure("journal.sasl_extensions=logicalCluster=lkc-1,identityPoolId=pool-2")
    update(sharing.start(), "INSERT DATA { :a :p 1 }")


def test_broker_with_a_client_certificate_creates_topics_within_the_policy(sharing, kafka, ports):
    sharing.configure(
        f"journal.kafka=kafka+ssl://127.0.0.1:{ports['tls']}", f"journal.certificate={kafka.folder}/keys.pem"
    )
    assert_start_fails(sharing, "CERTIFICATE_VERIFY_FAILED")
    sharing.configure(f"journal.ca={kafka.folder}/ca.pem")
    broker = sharing.start()
    update(broker, f"INSERT DATA {{ :a :p '{'x' * 2_000_000}' }}")
    assert "replication factor 1 and min.insync.replicas=1" in broker.log
    sharing.configure("journal.topic=reserved")
    assert_start_fails(sharing, "ask the platform team")


def test_token_comes_from_an_oauth_server_and_a_deleted_topic_is_reported(sharing, kafka, ports, tmp_path, request):
    class TokenEndpoint(BaseHTTPRequestHandler):
        def do_POST(self):
            form = self.rfile.read(int(self.headers["Content-Length"]))
            is_valid = self.headers["Authorization"] == "Basic cm9vdDpyaWdodA==" and b"scope=kafka" in form
            self.send_response(200 if is_valid else 401)
            self.end_headers()
            self.wfile.write(f'{{"access_token": "{make_token("root")}"}}'.encode() if is_valid else b"invalid_client")

    server = QuietServer(("127.0.0.1", 0), TokenEndpoint)
    threading.Thread(target=server.serve_forever, args=(0.02,)).start()
    request.addfinalizer(server.server_close)
    request.addfinalizer(server.shutdown)
    sharing.configure(
        f"journal.kafka=root@127.0.0.1:{ports['oauth']}",
        "journal.sasl=OAUTHBEARER",
        f"journal.secret={tmp_path}/secret",
        f"journal.token_url=http://127.0.0.1:{server.server_address[1]}/token",
        "journal.token_scope=kafka",
    )
    (tmp_path / "secret").write_text("wrong")
    assert_start_fails(sharing, "invalid_client")
    (tmp_path / "secret").write_text("right")
    broker = sharing.start()
    update(broker, "INSERT DATA { :a :p 1 }")
    administer(kafka, lambda admin: admin.delete_topics([sharing.topic]))
    wait_until(lambda: "was deleted" in str(sharing.health(broker)["problems"]))
    assert send_update(broker, "INSERT DATA { :a :p 2 }").json()["error"] == "journal_damaged"


@pytest.mark.parametrize(
    ("settings", "partitions", "reason"),
    [({"retention.ms": "1000"}, 2, "retention.ms=-1"), ({}, 1, "2 partitions")],
)
def test_unsuitable_topics_end_the_start(sharing, kafka, settings, partitions, reason):
    create_journal_topics(kafka, sharing.topic, settings, partitions)
    assert_start_fails(sharing, reason)


def test_update_over_the_limit_of_the_topic_gets_413_and_disturbs_no_other(sharing, kafka):
    create_journal_topics(kafka, sharing.topic, {"max.message.bytes": "20000"})
    sharing.configure("journal.snapshot_bytes=60000")
    writer = sharing.start()
    wait_until(lambda: following(writer)["snapshots"])
    texts = [f"INSERT DATA {{ :a :p '{secrets.token_hex(size)}' }}" for size in [9_500, 21_000] * 8]
    with ThreadPoolExecutor(8) as pool:
        assert list(pool.map(lambda text: send_update(writer, text).status_code, texts)) == [200, 413] * 8
    wait_until(lambda: following(writer)["snapshots"] > 1)
    replica = sharing.start()
    assert dataset(replica) == dataset(writer)
    assert send_update(replica, texts[1]).status_code == 413
    assert "no longer the writer" not in writer.log


async def test_cluster_that_names_no_controller_is_worth_waiting_for(kafka, monkeypatch):
    """An overloaded Kafka does this, but not on demand, so the client is made to forget the controller."""
    monkeypatch.setattr(ClusterMetadata, "controller", property(lambda _: None, lambda *_: None), raising=False)
    async with TopicAdmin.connect(KafkaJournalTopics(JournalConfig(kafka=kafka.address))) as admin:
        with pytest.raises(KafkaError) as failure:
            await admin.prepare_topics()
    assert not isinstance(failure.value, REFUSALS)
