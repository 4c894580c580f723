"""Services that run only at the writer."""

import asyncio
import contextlib

import pytest

from triplewire.broker.replication.writer_role import ElectedWriterRole, WriterRole
from triplewire.broker.runtime.supervisor import Supervisor


class RecordingService:
    def __init__(self, failures=0):
        self.events = asyncio.Queue()
        self.failures = failures

    @contextlib.asynccontextmanager
    async def __call__(self):
        if self.failures:
            self.failures -= 1
            raise OSError("cannot start")
        self.events.put_nowait("started")
        try:
            yield
        finally:
            self.events.put_nowait("stopped")


@pytest.mark.parametrize("is_writer", [True, False])
async def test_fixed_role_runs_service_only_at_the_writer(is_writer):
    service = RecordingService()
    async with WriterRole(is_writer=is_writer).run_while_writer(Supervisor(), "the service", service):
        assert service.events.qsize() == is_writer


async def test_service_restarts_after_a_failure_and_in_each_term():
    role, service = ElectedWriterRole(), RecordingService(failures=1)
    async with role.run_while_writer(Supervisor(), "the service", service):
        await asyncio.sleep(0)
        assert service.failures == 1
        role.start_term()
        assert await service.events.get() == "started"
        role.end_term()
        role.start_term()
        assert [await service.events.get(), await service.events.get()] == ["stopped", "started"]
    assert service.events.get_nowait() == "stopped"
