"""Giving settings to a `Connectors` without a broker around it."""

from __future__ import annotations

from contextlib import asynccontextmanager

from triplewire.broker.runtime.supervisor import Supervisor
from triplewire.gates.connectors.connectors import Connectors
from triplewire.gates.connectors.conversion.template import MessageToUpdateConverter


def changing_settings(connectors, config):
    """Return the context in which a start or a reload commits. Every section counts as changed."""
    converters = {
        name: MessageToUpdateConverter(f"inputs.{name}", each, config)
        for name, each in config.inputs.items()
        if each.kind
    }
    return connectors.plan(config, converters, ()).prepared()


@asynccontextmanager
async def running_connectors(config, scheduler, writes=None, leader=None):
    """Run the connectors of some settings, and check at the end that none of their loops is failing."""
    supervisor = Supervisor()
    connectors = Connectors(config, scheduler, writes or scheduler, leader=leader, supervisor=supervisor)
    async with changing_settings(connectors, config):
        pass
    async with connectors.running():
        yield connectors
        assert not supervisor.describe_problem()
