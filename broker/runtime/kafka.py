"""What connections to Kafka are made with, in both directions."""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Awaitable
from typing import Any

from aiokafka.errors import KafkaConnectionError, KafkaError

from triplewire.broker.config.connectors import ServerLogin
from triplewire.broker.config.topic_address import TopicAddress

from .server_login import password_of, tls_of

# It tells of each step, and of a Kafka that is away every second
logging.getLogger("aiokafka").setLevel(logging.CRITICAL)
_END_S = 2.0
_TRIES = 10


def connection_of(
    path: str, config: ServerLogin, address: TopicAddress, timeout_s: float = 120.0
) -> dict[str, Any]:
    """The arguments that all clients of aiokafka have; the caller waits `timeout_s` for one at most.

    Raises:
        ConfigError: a file that the settings name can't be used.
    """
    found: dict[str, Any] = {
        "bootstrap_servers": [f"{host}:{port}" for host, port in address.hosts],
        "client_id": "triplewire",
        # Cancelled while it connects, aiokafka would leave a socket behind: so that ends by itself, before we lose patience
        "request_timeout_ms": max(1000, int(timeout_s * 1000 / 3)),
    }
    if address.is_tls:
        found["ssl_context"] = tls_of(path, config)
    if address.user:
        found |= {
            "sasl_mechanism": config.sasl,
            "sasl_plain_username": address.user,
            "sasl_plain_password": password_of(path, config),
        }
    kind = "SASL_" if address.user else ""
    return {**found, "security_protocol": f"{kind}{'SSL' if address.is_tls else 'PLAINTEXT'}"}


def reason_of(error: BaseException) -> str:
    """What went wrong with Kafka, for operators."""
    if isinstance(error, TimeoutError):
        return "no answer in time"
    if isinstance(error, KafkaConnectionError) and "bootstrap" in str(error):  # aiokafka drops the cause
        return "no connection: Kafka is away, refuses the login, or its TLS is not as the settings say"
    return f"{error!r:.200}"


async def consumer_ended(consumer: Any) -> None:
    """Close it; nobody minds its errors."""
    await within(_END_S, consumer.stop())
    for part in (consumer._fetcher, consumer._client):  # noqa: SLF001 - `stop` closes them last, and may not get there
        if part is not None:
            await within(_END_S, part.close())


async def producer_ended(producer: Any) -> None:
    """Close it: what it was given has arrived, or has been given up.

    Its own `stop` would wait until Kafka is back.  Its sender, when cancelled, waits for what it has begun, which is
    cancelled next; connections go after it, as it would make others.
    """
    producer._closed = True  # noqa: SLF001 - there is no other way
    sender = producer._sender.sender_task  # noqa: SLF001
    for _ in range(_TRIES):
        if sender is not None and not sender.done():
            sender.cancel()
            await asyncio.wait({sender}, timeout=_END_S / _TRIES)
    await within(_END_S, producer.client.close())


async def within(seconds: float, closing: Awaitable[object]) -> None:
    """Close something, if that does not take longer; nobody minds its errors."""
    task = asyncio.current_task()
    assert task is not None
    cancelling = task.cancelling()
    try:
        async with asyncio.timeout(seconds):
            await closing
    except (KafkaError, OSError):
        pass
    except asyncio.CancelledError:
        # aiokafka awaits tasks that it has cancelled, and lets their CancelledError out
        if task.cancelling() > cancelling:
            raise
