"""Applies each version of a feed's document once.

A document's delivery ID has the digests of its body and of the settings that convert it. If the last document that
was not set aside has the same digests, the input treats the new one as a redelivery. It then has the same idempotency
key, so the store decides whether it was applied, also after a crash or a takeover. Consequently:

- A document that returns after another one is applied again, but not if the other one is still set aside.
- After a correction of the update, the current document is applied again. Another URL or interval has no such effect.
  The document's set-aside elements are then deleted.
- After a restore that has undone one of the feed's updates, the current document is applied again, because the restore
  makes the state file forget it.
- A document that is set aside is tried again after each start and reload, and replaces its stored copy. The
  operator's retry waits for that, so that the two do not both apply it.
"""

from __future__ import annotations

import asyncio
import hashlib
from collections.abc import Sequence
from dataclasses import replace
from functools import partial

from triplewire.gates.connectors.fingerprints import identify_feed
from triplewire.gates.connectors.state.input_state import InputConnectorStateFile

from .attempts import Attempts
from .delivery import Delivery, DeliveryApplier, DeliveryState
from .ledger import InputLedger
from .settings import InputSettings


class FeedApplier:
    """A `DeliveryApplier` that identifies a feed's document, and passes the document to `applier` if it is new."""

    def __init__(
        self, applier: DeliveryApplier, state_file: InputConnectorStateFile, ledger: InputLedger, attempts: Attempts
    ) -> None:
        self._applier = applier
        self._state_file = state_file
        self._ledger = ledger
        self._attempts = attempts
        self._applied_delivery_id = ""  # avoids repeating an update, which a remote store would apply again

    async def apply_next(self, deliveries: Sequence[Delivery], settings: InputSettings) -> None:
        """Apply or refuse the one document of a poll, unless a reload replaces `settings` first."""
        (document,) = deliveries
        body = document.message.body
        digest = (await asyncio.to_thread(hashlib.sha256, body)).hexdigest()
        delivery_id = f"{identify_feed(settings.config.url)} {digest}-{settings.converter.digest}"
        if delivery_id == self._applied_delivery_id:
            document.state = DeliveryState.APPLIED
            return
        is_repeated = await self._attempts.repeat(
            partial(self._state_file.call, self._state_file.repeat_last_delivery, delivery_id)
        )
        version = Delivery(replace(document.message, delivery_id=delivery_id, is_first_delivery=not is_repeated))
        self._applied_delivery_id = ""
        await self._applier.apply_next([version], settings)
        is_incomplete = version.converted is not None and version.converted.is_incomplete_snapshot
        is_applied = version.state is DeliveryState.APPLIED
        if is_applied and not is_incomplete:
            self._applied_delivery_id = delivery_id
        if version.state is not DeliveryState.PENDING:
            await self._attempts.repeat(
                partial(self._ledger.remove_copies, body, version.idempotency_key, is_applied=is_applied)
            )
        document.converted = version.converted
        document.state = version.state
