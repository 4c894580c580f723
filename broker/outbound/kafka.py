"""Open and close aiokafka's clients. This is the only module that uses aiokafka's private attributes."""

from __future__ import annotations

import asyncio
import contextlib
import logging
import random
from collections.abc import Awaitable, Collection
from typing import Any

from aiokafka.conn import create_conn
from aiokafka.errors import KafkaConnectionError, KafkaError, SaslAuthenticationFailed
from aiokafka.protocol.admin import SaslAuthenticateRequest

from triplewire.broker.config.connectors import ServerLogin
from triplewire.broker.config.topic_address import TopicAddress

from .server_login import load_tls_context, read_password

# aiokafka logs every step, and logs an unreachable cluster every second.
logging.getLogger("aiokafka").setLevel(logging.CRITICAL)
_CLOSE_TIMEOUT_S = 2.0
_MAX_SENDER_TASK_CANCEL_ATTEMPTS = 10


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
        "bootstrap_servers": [f"{host}:{port}" for host, port in address.hosts],
        "client_id": "triplewire",
        # If aiokafka is cancelled while connecting, it leaks a socket. So it must time out before the caller does.
        "request_timeout_ms": max(1000, int(timeout_s * 1000 / 3)),
    }
    if address.is_tls:
        options["ssl_context"] = load_tls_context(path, config)
    if config.sasl == "OAUTHBEARER":
        from .kafka_oauth import KafkaTokenProvider

        read_password(path, config)  # reports a missing file at the start
        options |= {
            "sasl_mechanism": config.sasl,
            "sasl_oauth_token_provider": KafkaTokenProvider(path, config, address.user),
        }
    elif address.user:
        options |= {
            "sasl_mechanism": config.sasl,
            "sasl_plain_username": address.user,
            "sasl_plain_password": read_password(path, config),
        }
    sasl_prefix = "SASL_" if "sasl_mechanism" in options else ""
    return {**options, "security_protocol": f"{sasl_prefix}{'SSL' if address.is_tls else 'PLAINTEXT'}"}


def describe_error(error: BaseException) -> str:
    """Describe a Kafka failure for operators."""
    if isinstance(error, TimeoutError):
        return "no response in time"
    if isinstance(error, KafkaConnectionError) and "bootstrap" in str(error):  # aiokafka drops the cause
        return "no connection: Kafka is unreachable, refuses the login, or does not match the TLS settings"
    return f"{error!r:.200}"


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


async def fetch_committed_offsets(consumer: Any, partitions: Collection[Any]) -> dict[Any, Any]:
    """Return the `OffsetAndMetadata` of a consumer's group for those of `partitions` that have one."""
    commits = await consumer._coordinator.fetch_committed_offsets(partitions)  # noqa: SLF001 - for the metadata
    return {partition: commit for partition, commit in commits.items() if commit.offset >= 0}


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
