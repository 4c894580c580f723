"""The writer's maintenance of the signing keys that a cluster shares."""

from __future__ import annotations

import asyncio
import time

from triplewire.broker.config import SecurityConfig
from triplewire.broker.security.cluster_key import ClusterKey
from triplewire.broker.security.keys import SigningKey
from triplewire.broker.security.shared_entries import SharedEntries
from triplewire.broker.security.shared_keys import SharedSigningKeys, plan_key_entry


class StateOfOneBroker:
    """A shared state that commits every change at once."""

    def watch(self, _namespace, on_change):
        self._on_change = on_change

    async def compare_and_set(self, _namespace, _expected, changes):
        self._on_change(changes)
        return True


def test_keys_from_the_future_get_the_present_date_in_their_order(tmp_path):
    (tmp_path / "key").write_text("k" * 32)

    async def maintain(stored_keys):
        entries = SharedEntries(ClusterKey(str(tmp_path / "key"), "topic"))
        entries.attach(StateOfOneBroker())
        keys = SharedSigningKeys(entries, SecurityConfig(algorithm="ES256"))
        for key in stored_keys:
            await entries.change(lambda key=key: plan_key_entry(key))
        await keys.maintain()
        return keys.list_active_keys()

    stored_keys = [SigningKey.generate("ES256", time.time() + offset) for offset in (-1000, 10**8, 10**8 + 1)]
    active_keys = asyncio.run(maintain(stored_keys))
    assert [key.kid for key in active_keys] == [key.kid for key in stored_keys]
    assert active_keys[-1].created_at < time.time() + 1
