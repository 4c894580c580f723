"""Real Kafka, run from Maven Central jars that are cached outside the checkout."""

from __future__ import annotations

import fcntl
import os
import shutil
import signal
import socket
import subprocess
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass
from pathlib import Path
from typing import TYPE_CHECKING

from foreign.installs import environment, run

from support.requirements import missing, program
from triplewire.clients.historic.errors import JavaNotFound
from triplewire.clients.historic.spark.java import find_java_home

from .running import free_port
from .spark import FAST_JVM_START

if TYPE_CHECKING:
    from .certificates import LocalAuthority

VERSION = "4.4.0"
START_S = 240
_CACHE = Path(os.environ.get("XDG_CACHE_HOME") or Path.home() / ".cache") / "triplewire-tests"
_POM = f"""<project xmlns="http://maven.apache.org/POM/4.0.0"><modelVersion>4.0.0</modelVersion>
<groupId>tests</groupId><artifactId>kafka</artifactId><version>1</version><dependencies><dependency>
<groupId>org.apache.kafka</groupId><artifactId>kafka_2.13</artifactId><version>{VERSION}</version>
</dependency></dependencies></project>"""
_SETTINGS = """
process.roles=broker,controller
node.id=1
listeners=PLAINTEXT://127.0.0.1:{port},CONTROLLER://127.0.0.1:{controller}
advertised.listeners=PLAINTEXT://127.0.0.1:{port},CONTROLLER://127.0.0.1:{controller}
controller.listener.names=CONTROLLER
controller.quorum.bootstrap.servers=127.0.0.1:{controller}
listener.security.protocol.map=PLAINTEXT:PLAINTEXT,CONTROLLER:PLAINTEXT
log.dirs={data}
num.partitions=1
offsets.topic.num.partitions=1
offsets.topic.replication.factor=1
transaction.state.log.num.partitions=1
transaction.state.log.replication.factor=1
transaction.state.log.min.isr=1
share.coordinator.state.topic.num.partitions=1
share.coordinator.state.topic.replication.factor=1
share.coordinator.state.topic.min.isr=1
group.initial.rebalance.delay.ms=0
log.cleaner.dedupe.buffer.size=4194304
"""
USER, PASSWORD = "broker", "only-for-tests"
_SECURE = """
inter.broker.listener.name=SASL_SSL
sasl.mechanism.inter.broker.protocol=PLAIN
sasl.enabled.mechanisms=PLAIN,SCRAM-SHA-512
listener.name.sasl_ssl.plain.sasl.jaas.config=org.apache.kafka.common.security.plain.PlainLoginModule required \
username="{user}" password="{password}" user_{user}="{password}";
listener.name.sasl_ssl.scram-sha-512.sasl.jaas.config=org.apache.kafka.common.security.scram.ScramLoginModule required;
ssl.keystore.type=PEM
ssl.keystore.location={keys}
ssl.truststore.type=PEM
ssl.truststore.location={ca}
"""
_THREE_NODES = """
node.id={node}
controller.quorum.bootstrap.servers=
controller.quorum.voters={voters}
offsets.topic.replication.factor=3
transaction.state.log.replication.factor=3
transaction.state.log.min.isr=2
"""
_CLUSTER_ID = "AAAAAAAAAAAAAAAAAAAAAQ"
_API_VERSIONS = b"\0\0\0\x0a\0\x12\0\0\0\0\0\x01\xff\xff"


def require_kafka_jars() -> Path:
    """Return the folder with Kafka's jars, or skip the test if they are unavailable."""
    place = _CACHE / f"kafka-{VERSION}"
    _CACHE.mkdir(parents=True, exist_ok=True)
    with (_CACHE / ".lock").open("w") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        if not place.is_dir():
            maven, draft = program("mvn"), _CACHE / "kafka.draft"
            shutil.rmtree(draft, ignore_errors=True)
            draft.mkdir()
            (draft / "pom.xml").write_text(_POM)
            run([maven, "-q", "-B", "dependency:copy-dependencies", f"-DoutputDirectory={draft}"], draft)
            draft.rename(place)
    return place


@dataclass
class RunningKafka:
    """Kafka process at `address`. After `stop` or `kill`, `go_on` restarts it with the same data and port."""

    folder: Path
    address: str
    process: subprocess.Popen[bytes]

    @classmethod
    def start(cls, folder: Path, authority: LocalAuthority | None = None, overrides: str = "") -> RunningKafka:
        """Start Kafka with its data and log in `folder`. With `authority`, it uses TLS and admits only USER.

        `overrides` are further settings, in which {port} and {controller} stand for the usual ports.
        """
        folder.mkdir(parents=True, exist_ok=True)
        port, controller = free_port(), free_port()
        settings = _SETTINGS.format(port=port, controller=controller, data=folder / "data")
        if authority is not None:
            keys = folder / "keys.pem"
            keys.write_text(authority.key.read_text() + authority.certificate.read_text())
            settings = settings.replace("PLAINTEXT:PLAINTEXT", "SASL_SSL:SASL_SSL").replace(
                "PLAINTEXT://", "SASL_SSL://"
            )
            settings += _SECURE.format(keys=keys, ca=authority.ca, user=USER, password=PASSWORD)
        (folder / "server.properties").write_text(settings + overrides.format(port=port, controller=controller))
        command = [*_java_command(), "kafka.tools.StorageTool", "format", "--standalone", "-t", _CLUSTER_ID]
        if authority is not None:
            command += ["--add-scram", f"SCRAM-SHA-512=[name={USER},password={PASSWORD}]"]
        run([*command, "-c", str(folder / "server.properties")], folder)
        return cls(folder, f"127.0.0.1:{port}", _start_kafka(folder, port))

    @classmethod
    def start_three_nodes(cls, folder: Path) -> list[RunningKafka]:
        """Start a cluster of three nodes, each of which is also a controller."""
        controllers = {node: free_port() for node in (1, 2, 3)}
        voters = ",".join(f"{node}@127.0.0.1:{port}" for node, port in controllers.items())

        def start_node(node: int) -> RunningKafka:
            home, port = folder / str(node), free_port()
            home.mkdir(parents=True)
            settings = (_SETTINGS + _THREE_NODES).format(
                port=port, controller=controllers[node], data=home / "data", node=node, voters=voters
            )
            (properties := home / "server.properties").write_text(settings)
            run(
                [
                    *_java_command(),
                    "kafka.tools.StorageTool",
                    "format",
                    "-t",
                    _CLUSTER_ID,
                    "-c",
                    str(properties),
                ]
            )
            return cls(home, f"127.0.0.1:{port}", _start_kafka(home, port))

        with ThreadPoolExecutor(3) as pool:  # no node responds before a majority runs
            return list(pool.map(start_node, controllers))

    def go_on(self) -> None:
        """Restart Kafka with the same data and port."""
        self.process = _start_kafka(self.folder, int(self.address.rpartition(":")[2]))

    def stop(self) -> None:
        """Send SIGTERM to Kafka and wait for it to exit."""
        self.process.terminate()
        try:
            self.process.wait(30)
        except subprocess.TimeoutExpired:
            self.kill()

    def kill(self) -> None:
        """Kill Kafka abruptly, as a power failure would."""
        self.process.kill()
        self.process.wait()

    def pause(self) -> None:
        """Suspend Kafka, so that it stops responding until `resume`."""
        self.process.send_signal(signal.SIGSTOP)

    def resume(self) -> None:
        """Resume Kafka after `pause`."""
        self.process.send_signal(signal.SIGCONT)


class SharedKafka:
    """A Kafka server for many tests, which starts when the first one needs it."""

    def __init__(self, folder: Path) -> None:
        self._folder = folder
        self._lock = threading.Lock()
        self._running: RunningKafka | None = None

    def get(self) -> RunningKafka:
        """Return the server. It runs, even if a test that failed has left it stopped or paused."""
        with self._lock:
            if self._running is None:
                self._running = RunningKafka.start(self._folder)
            elif self._running.process.poll() is None:
                self._running.resume()
            else:
                self._running.go_on()
            return self._running

    def close(self) -> None:
        """Kill the server, if it has started."""
        if self._running is not None:
            self._running.kill()


def _java_command() -> list[str]:
    try:
        home = find_java_home()
    except JavaNotFound as error:
        missing(str(error))
    java = "java" if home is None else str(Path(home, "bin", "java"))
    options = ["-Xmx400m", *FAST_JVM_START.split()]
    return [java, *options, "-cp", f"{require_kafka_jars()}/*:."]  # with plugins in the node's folder


def _start_kafka(folder: Path, port: int) -> subprocess.Popen[bytes]:
    with (folder / "out.log").open("ab") as log:
        process = subprocess.Popen(
            [*_java_command(), "kafka.Kafka", str(folder / "server.properties")],
            cwd=folder,
            env=environment(),
            stdin=subprocess.DEVNULL,
            stdout=log,
            stderr=log,
        )
    until = time.monotonic() + START_S
    while not _is_responding(port):
        if process.poll() is not None or time.monotonic() > until:
            process.kill()
            log_tail = (folder / "out.log").read_text()[-2000:]
            raise RuntimeError(f"Kafka does not answer at {port}, exit status {process.wait()}: {log_tail}")
        time.sleep(0.1)
    return process


def _is_responding(port: int) -> bool:
    try:
        with socket.create_connection(("127.0.0.1", port), timeout=2) as connection:
            connection.sendall(_API_VERSIONS)
            return len(connection.recv(4)) == 4
    except OSError:
        return False
