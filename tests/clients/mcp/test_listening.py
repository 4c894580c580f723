"""Tests of resource updates for older sessions. `test_server.py` covers update streams with the official client."""

from __future__ import annotations

from triplewire.clients.mcp.limits import McpLimits
from triplewire.clients.mcp.server import ResourceUpdateListeners


class LegacySession:
    """A fake session of a revision before 2026-07-28 that records its resource updates."""

    def __init__(self):
        self.recorded = []
        self.gone = False

    async def send_resource_updated(self, uri):
        if self.gone:
            raise ConnectionError
        self.recorded.append(uri)


async def test_session_gets_updates_of_its_subscribed_resource_only_until_it_is_unregistered():
    listening, session = ResourceUpdateListeners(McpLimits()), LegacySession()
    listening.add_session("triplewire://subscriptions/a", session)
    for name in "ab":
        await listening.notify_resource_changed(f"triplewire://subscriptions/{name}", False)
    listening.remove_session("triplewire://subscriptions/a")
    await listening.notify_resource_changed("triplewire://subscriptions/a", False)
    assert session.recorded == ["triplewire://subscriptions/a"]


async def test_session_is_notified_of_a_resource_removal_and_of_nothing_afterwards():
    listening, session = ResourceUpdateListeners(McpLimits()), LegacySession()
    listening.add_session("x", session)
    await listening.notify_resource_changed("x", True)
    await listening.notify_resource_changed("x", False)
    assert session.recorded == ["x"]


async def test_session_whose_notification_fails_gets_no_further_notifications():
    listening, session = ResourceUpdateListeners(McpLimits()), LegacySession()
    listening.add_session("x", session)
    session.gone = True
    await listening.notify_resource_changed("x", False)
    session.gone = False
    await listening.notify_resource_changed("x", False)
    assert session.recorded == []
