"""Open and close aiokafka's clients, and work around their bugs. This needs their private attributes."""

from __future__ import annotations

import asyncio
import contextlib
import logging
import random
import socket
import sys
import time
from collections.abc import Awaitable, Collection
from typing import Any, NamedTuple

from aiokafka import AIOKafkaProducer, TopicPartition
from aiokafka.client import CoordinationType
from aiokafka.conn import AIOKafkaConnection, create_conn
from aiokafka.consumer import fetcher
from aiokafka.consumer.fetcher import READ_UNCOMMITTED, PartitionRecords
from aiokafka.errors import (
    GroupAuthorizationFailedError,
    KafkaConnectionError,
    KafkaError,
    SaslAuthenticationFailed,
    TopicAuthorizationFailedError,
    TransactionalIdAuthorizationFailed,
    UnknownTopicOrPartitionError,
    for_code,
)
from aiokafka.protocol.admin import SaslAuthenticateRequest
from aiokafka.protocol.commit import OffsetFetchRequest
from aiokafka.record.control_record import ABORT_MARKER, ControlRecord
from aiokafka.structs import OffsetAndMetadata

from triplewire.broker.config.connectors import ServerLogin
from triplewire.broker.config.topic_address import TopicAddress
from triplewire.broker.runtime.addresses import format_address

from .kafka_headers import LenientRecords
from .server_login import RenewingPassword, load_tls_context

_CLIENT_ID = "triplewire"

# aiokafka logs every step, and logs an unreachable cluster every second.
logging.getLogger("aiokafka").setLevel(logging.CRITICAL)
_CLOSE_TIMEOUT_S = 2.0
_MAX_SENDER_TASK_CANCEL_ATTEMPTS = 10
_MAX_COORDINATOR_WAIT_S = 10.0
_COORDINATOR_RETRY_DELAY_S = 0.1
_MIN_UPLOAD_PROGRESS_BYTES = 16 * 1024  # the system of a silent Kafka acknowledges a small request too
_ACKNOWLEDGED_BYTES_FIELD = slice(120, 128)  # `tcpi_bytes_acked` in Linux's `struct tcp_info`


def _contains_abort_marker(_: object, control_batch: Any) -> bool:
    """Return whether a control batch aborts a transaction. Compaction can leave such a batch without its record."""
    record = next(control_batch, None)
    return record is not None and ControlRecord.parse(record.key) == ABORT_MARKER


# aiokafka's own method raises an error for an empty batch, so that no consumer could ever read past it.
PartitionRecords._contains_abort_marker = _contains_abort_marker  # noqa: SLF001
fetcher.MemoryRecords = LenientRecords


def _send(connection: Any, request: Any, expect_response: bool = True) -> Any:
    """Send a request, and return an awaitable for its response that does not time out while bytes are moving."""
    waiting = _send_with_total_timeout(connection, request, expect_response)
    # An application that embeds the broker may have Kafka clients of its own.
    if not expect_response or connection._client_id != _CLIENT_ID:  # noqa: SLF001
        return waiting
    waiting.close()
    *_, response = connection._requests[-1]  # noqa: SLF001
    return _wait_for_response(connection, response, connection._reader._buffer)  # noqa: SLF001


async def _wait_for_response(connection: Any, response: asyncio.Future[Any], received: bytearray) -> Any:
    try:
        while not response.done():
            previous_size, previous_upload = len(received), _count_uploaded_bytes(connection)
            await asyncio.wait({response}, timeout=connection._request_timeout)  # noqa: SLF001
            if response.done() or len(received) != previous_size:
                continue
            if _count_uploaded_bytes(connection) < previous_upload + _MIN_UPLOAD_PROGRESS_BYTES:
                raise TimeoutError
        return response.result()
    except asyncio.CancelledError:
        # Only the connections in a client's pool have this callback. The first connection of a starting client is not
        # in the pool, so closing the client would leave it open.
        if connection._on_close_cb is None:  # noqa: SLF001
            connection.close()
        raise
    finally:
        response.cancel()


def _count_uploaded_bytes(connection: Any) -> int:
    """Return the bytes that the peer has acknowledged on a connection, or 0 if the system does not tell."""
    writer = connection._writer  # noqa: SLF001
    if sys.platform == "linux" and writer is not None and (sock := writer.get_extra_info("socket")) is not None:
        with contextlib.suppress(OSError):
            info = sock.getsockopt(socket.IPPROTO_TCP, socket.TCP_INFO, _ACKNOWLEDGED_BYTES_FIELD.stop)
            return int.from_bytes(info[_ACKNOWLEDGED_BYTES_FIELD], sys.byteorder)
    return 0


# aiokafka's own timeout covers the whole exchange, so on a slow link it would transfer a large record again forever.
_send_with_total_timeout = AIOKafkaConnection.send
AIOKafkaConnection.send = _send


class RequiredAcls(NamedTuple):
    """The ACLs that a client needs. Kafka's errors name only the kind of resource to which access is denied.

    Attributes:
        topic_operations: The operations on topics, with the topics' names, such as "Read on the topic rooms".
    """

    topic_operations: str
    group_id: str
    transactional_id: str = ""

    def advise(self, error: BaseException) -> str:
        """Return a suffix for the description of `error` that names the missing ACL, or an empty string."""
        if isinstance(error, TopicAuthorizationFailedError):
            operations = self.topic_operations
        elif isinstance(error, GroupAuthorizationFailedError):
            operations = f"Read on the consumer group {self.group_id}"
        elif isinstance(error, TransactionalIdAuthorizationFailed):
            operations = f"Write on the transactional ID {self.transactional_id}"
        else:
            return ""
        return f"; Kafka's ACLs must allow {operations}"


def client_options(path: str, config: ServerLogin, address: TopicAddress, timeout_s: float = 120.0) -> dict[str, Any]:
    """Return the keyword arguments that all aiokafka clients take.

    Args:
        path: Name of the settings section, for error messages.
        config: The login settings.
        address: The cluster's hosts and the user.
        timeout_s: Maximum time that the caller will wait for one operation.

    Raises:
        ConfigError: A file that the settings name cannot be used.
    """
    options: dict[str, Any] = {
        "bootstrap_servers": [format_address(host, port) for host, port in address.hosts],
        "client_id": _CLIENT_ID,
        # aiokafka must time out before the caller does, so that it can try another host or report the failure.
        "request_timeout_ms": max(1000, int(timeout_s * 1000 / 3)),
    }
    if address.is_tls:
        options["ssl_context"] = load_tls_context(path, config)
    if config.sasl == "OAUTHBEARER":
        from .kafka_oauth import KafkaTokenProvider

        options |= {
            "sasl_mechanism": config.sasl,
            "sasl_oauth_token_provider": KafkaTokenProvider(path, config, address.user),
        }
    elif address.user:
        options |= {
            "sasl_mechanism": config.sasl,
            "sasl_plain_username": address.user,
            "sasl_plain_password": RenewingPassword(path, config) if config.secret else None,
        }
    sasl_prefix = "SASL_" if "sasl_mechanism" in options else ""
    return {**options, "security_protocol": f"{sasl_prefix}{'SSL' if address.is_tls else 'PLAINTEXT'}"}


def describe_error(error: BaseException, acls: RequiredAcls | None = None) -> str:
    """Describe a Kafka failure for operators. With `acls`, name the ACL that is missing."""
    while type(error) is KafkaError and error.__cause__ is not None:  # as in "Unexpected error during batch delivery"
        error = error.__cause__
    if isinstance(error, TimeoutError):
        return "no response in time"
    if isinstance(error, KafkaConnectionError) and "bootstrap" in str(error):  # aiokafka drops the cause
        return "no connection: Kafka is unreachable, refuses the login, or does not match the TLS settings"
    advice = "" if acls is None else acls.advise(error)
    return f"{error!r:.200}{advice}"


async def raise_connection_failure(address: TopicAddress, options: dict[str, Any]) -> None:
    """Reconnect after a failed start, and raise the reason that aiokafka dropped, such as a refused login."""
    options = {name: value for name, value in options.items() if name != "bootstrap_servers"}
    for host, port in address.hosts:
        try:
            connection = await create_conn(host, port, **options)
            try:
                if options.get("sasl_mechanism") == "OAUTHBEARER":
                    # aiokafka omits the reply after which Kafka says why it refuses a token (RFC 7628, 3.2.3).
                    response = await connection.send(SaslAuthenticateRequest(b"\x01"))
                    if response.error_code == SaslAuthenticationFailed.errno:
                        raise SaslAuthenticationFailed(response.error_message)
            finally:
                connection.close()
        except (KafkaConnectionError, OSError):
            if (host, port) == address.hosts[-1]:
                raise


async def send_to_any_node(consumer: Any, request: Any) -> Any:
    """Send a request to one of the nodes that a started consumer knows, and return the response.

    Raises:
        KafkaError: No node has responded.
    """
    client = consumer._client  # noqa: SLF001 - a consumer has no public way to send a request
    nodes = [node.nodeId for node in client.cluster.brokers()]
    random.shuffle(nodes)
    for node in nodes[1:]:
        with contextlib.suppress(KafkaError):
            return await client.send(node, request)
    return await client.send(nodes[0], request)


async def fetch_committed_offsets(
    owner: Any, group_id: str, partitions: Collection[TopicPartition]
) -> dict[TopicPartition, OffsetAndMetadata]:
    """Return a consumer group's commits for those of `partitions` that have one.

    `owner` is a started consumer, producer or admin client, whose connections are used. aiokafka's own methods ignore
    an error of the whole response, so a coordinator that is still loading would seem to have no commits.

    Raises:
        KafkaError: Kafka refuses the request, or the group's coordinator has been unavailable for some seconds.
    """
    client = owner.client if isinstance(owner, AIOKafkaProducer) else owner._client  # noqa: SLF001
    deadline = time.monotonic() + _MAX_COORDINATOR_WAIT_S
    while True:
        try:
            return await _request_committed_offsets(client, group_id, partitions)
        except KafkaError as error:
            if not error.retriable or time.monotonic() > deadline:
                raise
        await asyncio.sleep(_COORDINATOR_RETRY_DELAY_S)
        await client.force_metadata_update()  # the coordinator may be a node that the client does not know yet


async def _request_committed_offsets(
    client: Any, group_id: str, partitions: Collection[TopicPartition]
) -> dict[TopicPartition, OffsetAndMetadata]:
    numbers_by_topic: dict[str, list[int]] = {}
    for topic, number in partitions:
        numbers_by_topic.setdefault(topic, []).append(number)
    coordinator = await client.coordinator_lookup(CoordinationType.GROUP, group_id)
    response = await client.send(coordinator, OffsetFetchRequest(group_id, list(numbers_by_topic.items())))
    if group_code := getattr(response, "error_code", 0):  # before version 2, each partition has the group's error
        raise for_code(group_code)(group_id)
    commits = {}
    for topic, results in response.topics:
        for number, offset, metadata, code in results:
            if code and code != UnknownTopicOrPartitionError.errno:
                raise for_code(code)(topic)
            if offset >= 0:
                commits[TopicPartition(topic, number)] = OffsetAndMetadata(offset, metadata or "")
    return commits


async def fetch_high_watermarks(consumer: Any, partitions: Collection[TopicPartition]) -> dict[TopicPartition, int]:
    """Return the ends of partitions, including the records of open transactions. The consumer must not be fetching.

    For a consumer of committed records, `end_offsets` stops at the first record of such a transaction.

    Raises:
        KafkaError: Kafka has not told the offsets.
    """
    own_level = consumer._fetcher._isolation_level  # noqa: SLF001 - aiokafka has no argument for the level
    consumer._fetcher._isolation_level = READ_UNCOMMITTED  # noqa: SLF001
    try:
        return dict(await consumer.end_offsets(partitions))
    finally:
        consumer._fetcher._isolation_level = own_level  # noqa: SLF001


def rejoin_group(consumer: Any) -> None:
    """Make a started consumer join its group again without leaving it, so that Kafka rebalances the group."""
    consumer._coordinator.request_rejoin()  # noqa: SLF001 - subscribing again breaks a consumer that has no coordinator


async def close_consumer(consumer: Any) -> None:
    """Close an aiokafka consumer, ignoring errors."""
    await close_quietly(_CLOSE_TIMEOUT_S, consumer.stop())
    for part in (consumer._fetcher, consumer._client):  # noqa: SLF001 - `stop` closes these last, and may time out before
        if part is not None:
            await close_quietly(_CLOSE_TIMEOUT_S, part.close())


async def close_producer(producer: Any) -> None:
    """Close an aiokafka producer without waiting for unsent messages, ignoring errors.

    `producer.stop()` would wait until Kafka is reachable again. A cancelled sender task waits for its pending
    requests, so it is cancelled repeatedly. The connections are closed last, because the sender would open new ones.
    """
    producer._closed = True  # noqa: SLF001 - aiokafka has no public way to abort
    sender = producer._sender.sender_task  # noqa: SLF001
    for _ in range(_MAX_SENDER_TASK_CANCEL_ATTEMPTS):
        if sender is not None and not sender.done():
            sender.cancel()
            await asyncio.wait({sender}, timeout=_CLOSE_TIMEOUT_S / _MAX_SENDER_TASK_CANCEL_ATTEMPTS)
    await close_quietly(_CLOSE_TIMEOUT_S, producer.client.close())


async def close_admin(admin: Any) -> None:
    """Close an aiokafka admin client, ignoring errors."""
    await close_quietly(_CLOSE_TIMEOUT_S, admin.close())


async def close_quietly(timeout_s: float, closing: Awaitable[object]) -> None:
    """Await the closing of a client for at most `timeout_s`, ignoring Kafka and network errors.

    aiokafka awaits tasks that it has cancelled. It lets their CancelledError escape in some places, and suppresses the
    caller's in others. This function raises that error exactly if the caller was cancelled meanwhile.
    """
    task = asyncio.current_task()
    assert task is not None
    cancelling = task.cancelling()
    with contextlib.suppress(KafkaError, OSError, asyncio.CancelledError):
        async with asyncio.timeout(timeout_s):
            await closing
    if task.cancelling() > cancelling:
        raise asyncio.CancelledError
