"""Closing aiokafka's clients, and the workarounds for their faults."""

from __future__ import annotations

import asyncio
import contextlib
import struct
from operator import attrgetter
from types import SimpleNamespace

import pytest
from aiokafka import AIOKafkaConsumer, AIOKafkaProducer, TopicPartition
from aiokafka.admin import AIOKafkaAdminClient
from aiokafka.conn import SaslPlainAuthenticator, ScramAuthenticator, create_conn, get_ip_port_afi
from aiokafka.consumer import fetcher
from aiokafka.consumer.fetcher import READ_COMMITTED, PartitionRecords
from aiokafka.consumer.group_coordinator import GroupCoordinator
from aiokafka.errors import CoordinatorLoadInProgressError, GroupAuthorizationFailedError, TopicAuthorizationFailedError
from aiokafka.protocol.commit import OffsetFetchResponse_v3
from aiokafka.record.default_records import _DefaultRecordBatchBuilderPy
from aiokafka.record.memory_records import MemoryRecords
from support.cancellation import assert_closing_can_be_cancelled

from triplewire.broker.config import JournalConfig
from triplewire.broker.config.topic_address import TopicAddress
from triplewire.broker.outbound.kafka import (
    client_options,
    close_admin,
    close_consumer,
    close_producer,
    close_quietly,
    fetch_committed_offsets,
)

PARTITION = TopicPartition("t", 0)


async def test_cancellation_inside_aiokafka_does_not_cancel_the_caller():
    """Otherwise a broker that has just read a snapshot would exit silently."""
    fetch = asyncio.create_task(asyncio.sleep(60))
    fetch.cancel()
    closing = asyncio.create_task(close_quietly(60, fetch))
    await asyncio.wait({closing})
    assert not closing.cancelled()


async def test_cancelling_the_close_of_a_kafka_client_raises_cancelled_error():
    closing = asyncio.create_task(close_quietly(60, asyncio.sleep(60)))
    await asyncio.sleep(0)
    closing.cancel()
    with pytest.raises(asyncio.CancelledError):
        await closing


async def test_timeout_that_aiokafka_suppresses_does_not_cancel_the_caller():
    async def close():
        with contextlib.suppress(asyncio.CancelledError):
            await asyncio.sleep(60)

    closing = asyncio.create_task(close_quietly(0.01, close()))
    await asyncio.wait({closing})
    assert not closing.cancelled()


@pytest.mark.slow
@pytest.mark.timeout(300)
@pytest.mark.parametrize(
    ("client_class", "close"),
    [(AIOKafkaConsumer, close_consumer), (AIOKafkaProducer, close_producer), (AIOKafkaAdminClient, close_admin)],
)
async def test_cancellation_at_any_step_of_closing_reaches_the_caller(kafka, client_class, close):
    """Otherwise a broker that is stopped while it takes over would never exit."""

    async def connect():
        client = client_class(bootstrap_servers=kafka.address)
        await client.start()
        return client

    await assert_closing_can_be_cancelled(connect, close, closes_again=True)


@pytest.mark.parametrize(
    ("client_class", "attribute"),
    [
        (AIOKafkaConsumer, "_fetcher"),
        (AIOKafkaConsumer, "_client.close"),
        (AIOKafkaConsumer, "_coordinator"),
        (AIOKafkaProducer, "_closed"),
        (AIOKafkaProducer, "_sender.sender_task"),
    ],
)
async def test_aiokafka_has_the_private_attributes_that_we_use(client_class, attribute):
    client = client_class(bootstrap_servers="127.0.0.1:1")
    try:
        attrgetter(attribute)(client)
    except AttributeError:
        pytest.fail(f"{client_class.__name__}.{attribute} is gone: adapt broker/outbound/kafka.py to this aiokafka")
    finally:
        await client.stop()


def test_aiokafka_can_rejoin_a_group():
    assert callable(GroupCoordinator.request_rejoin)


def test_consumer_passes_a_control_batch_without_records():
    offset, length, version, is_transactional_control_batch, producer_id = 7, 49, 2, 0x30, 1
    header = (offset, length, 0, version, 0, is_transactional_control_batch, 0, 0, 0, producer_id, 0, -1, 0)
    batch = MemoryRecords(struct.pack(">qiibIhiqqqhii", *header))
    records = PartitionRecords(PARTITION, batch, [], offset, None, None, False, READ_COMMITTED)
    assert (list(records), records.next_fetch_offset) == ([], offset + 1)


def get_our_client_id():
    address = TopicAddress.from_kafka_journal_settings("127.0.0.1:1", "t")
    return client_options("journal", JournalConfig(), address)["client_id"]


async def read_request(reader):
    return await reader.readexactly(int.from_bytes(await reader.readexactly(4)))


@pytest.mark.parametrize(("is_complete", "is_ours"), [(True, True), (False, True), (True, False)])
async def test_our_request_times_out_only_when_its_response_stops_arriving(is_complete, is_ours):
    client_id = get_our_client_id() if is_ours else "application"

    async def respond_slowly(reader, writer):
        request = await read_request(reader)
        response = struct.pack(">i4shi", 10, request[4:8], 0, 0)  # to ApiVersions, with no error and no versions
        with contextlib.closing(writer):
            for byte in response if is_complete else response[:-1]:
                writer.write(bytes([byte]))
                await asyncio.sleep(0.02)
            await reader.read()

    async with await asyncio.start_server(respond_slowly, "127.0.0.1", 0) as server:
        with contextlib.nullcontext() if is_complete and is_ours else pytest.raises(TimeoutError):
            connection = await create_conn(
                *server.sockets[0].getsockname(), client_id=client_id, request_timeout_ms=200
            )
            connection.close()


async def test_client_that_is_cancelled_while_it_starts_closes_its_first_connection():
    connections = asyncio.Queue()

    async with await asyncio.start_server(lambda *streams: connections.put_nowait(streams), "127.0.0.1", 0) as server:
        port = server.sockets[0].getsockname()[1]
        consumer = AIOKafkaConsumer(bootstrap_servers=f"127.0.0.1:{port}", client_id=get_our_client_id())
        starting = asyncio.create_task(consumer.start())
        reader, writer = await connections.get()
        with contextlib.closing(writer):
            request = await read_request(reader)
            # The response to ApiVersions has no error, and offers versions 0 and 1 of Metadata.
            writer.write(struct.pack(">i4shi3h", 16, request[4:8], 0, 1, 3, 0, 1))
            await read_request(reader)

            starting.cancel()
            await asyncio.wait({starting})
            await close_consumer(consumer)
            assert await asyncio.wait_for(reader.read(), 30) == b""


async def test_each_login_uses_the_last_usable_password(tmp_path):
    secret = tmp_path / "secret"
    secret.write_text("old")
    address = TopicAddress.from_kafka_journal_settings("kafka://user@127.0.0.1:1", "t")
    password = client_options("journal", JournalConfig(secret=str(secret)), address)["sasl_plain_password"]
    login = {"loop": asyncio.get_running_loop(), "sasl_plain_username": "user", "sasl_plain_password": password}
    for change in (lambda: secret.write_text("new"), lambda: secret.write_text(""), secret.unlink):
        change()
        assert await SaslPlainAuthenticator(**login).step(None) == (b"user\0user\0new", True)
        assert ScramAuthenticator(**login, sasl_mechanism="SCRAM-SHA-256")._sasl_plain_password == b"new"


class ScriptedCoordinator:
    """The connections of a client whose coordinator gives these responses, each as its topics and its error code."""

    def __init__(self, *responses):
        self._responses = iter(responses)

    async def coordinator_lookup(self, *_):
        return 1

    async def force_metadata_update(self):
        pass

    async def send(self, *_):
        return OffsetFetchResponse_v3(0, *next(self._responses))


async def fetch_offsets_from(*responses):
    return await fetch_committed_offsets(SimpleNamespace(_client=ScriptedCoordinator(*responses)), "g", [PARTITION])


async def test_coordinator_that_is_still_loading_is_asked_again():
    commits = await fetch_offsets_from(([], CoordinatorLoadInProgressError.errno), ([("t", [(0, 5, "id", 0)])], 0))
    assert commits == {PARTITION: (5, "id")}


async def test_refusal_of_a_group_or_of_a_topic_is_raised_as_such():
    with pytest.raises(GroupAuthorizationFailedError):
        await fetch_offsets_from(([], GroupAuthorizationFailedError.errno))
    with pytest.raises(TopicAuthorizationFailedError):
        await fetch_offsets_from(([("t", [(0, -1, "", TopicAuthorizationFailedError.errno)])], 0))


def test_ipv6_address_keeps_its_brackets():
    address = TopicAddress.parse("kafka://[::1]:9094/t")
    (server,) = client_options("journal", JournalConfig(), address)["bootstrap_servers"]
    assert get_ip_port_afi(server)[:2] == ("::1", 9094)
    assert TopicAddress.parse(address.display_url) == address


class Latin1Name(str):
    __slots__ = ()

    def encode(self, *_):
        return super().encode("latin-1")


def build_batch(first_offset, header_names, codec):
    builder = _DefaultRecordBatchBuilderPy(2, codec, 0, -1, -1, -1, 2**20)
    for index, name in enumerate(header_names):
        builder.append(index, 0, None, b"%d" % (first_offset + index) * 100, [(Latin1Name(name), b"")])
    return struct.pack(">q", first_offset) + bytes(builder.build())[8:]


@pytest.mark.parametrize("codec", [0, 1], ids=["plain", "gzip"])
def test_header_name_that_is_not_utf8_hides_no_record(codec):
    data = build_batch(0, ["a"], codec) + build_batch(1, ["a", "temp°C", "a"], codec) + build_batch(4, ["°"], codec)
    records = PartitionRecords(PARTITION, fetcher.MemoryRecords(data), [], 0, None, None, True, READ_COMMITTED)
    assert [(record.offset, record.value) for record in records] == [(n, b"%d" % n * 100) for n in range(5)]
