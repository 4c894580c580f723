"""Submits updates under the idempotency keys that an input stores, and finds out whether such a key was applied."""

from __future__ import annotations

import json
import uuid
from dataclasses import dataclass, replace

from triplewire.broker.engine.pipeline import PipelineExecutor
from triplewire.broker.errors import BrokerError, Forbidden, IdempotencyKeyReused
from triplewire.broker.model import Claim, Elements, Splitting, Update, UpdateResult
from triplewire.broker.rights import ALL_RIGHTS, Rights
from triplewire.broker.update.combined import build_element_update
from triplewire.gates.sparql.update import WriteExecutor

from .refusals import GraphValueForbidden, is_broker_trouble
from .settings import SettingsSwitch


def encode_sender_key(sender: str, key: str, fingerprint: str) -> str:
    """Encode the idempotency key of a client's request as a text that can be stored with a set-aside message."""
    return json.dumps([sender, key, fingerprint])


@dataclass(frozen=True, slots=True)
class KeyedWrites:
    """The way from an input to the store. A key is empty, the input's own, or from `encode_sender_key`.

    `recognizes_keys` says whether the store deduplicates updates by idempotency key. A remote store does not. `author`
    names the input in the journal.
    """

    executor: WriteExecutor
    recognizes_keys: bool
    settings: SettingsSwitch
    author: str = ""
    is_feed: bool = False

    def find_pipeline_executor(self) -> PipelineExecutor | None:
        """Return the executor if it can apply a pipeline, which a follower and a remote store cannot."""
        return self.executor if self.recognizes_keys and isinstance(self.executor, PipelineExecutor) else None

    def build_update(self, key: str, elements: Elements) -> Update:
        """Return the request for one submission of some elements."""
        config = self.settings.current.config
        splitting = Splitting.ALWAYS if config.is_short_form else Splitting.FOR_RULES
        elements = elements._replace(splitting=splitting, repeats_past=self.is_feed, claim=Claim())
        return _decode_sender_key(build_element_update(elements, key, self.author))

    async def submit(self, key: str, elements: Elements, rights: Rights = ALL_RIGHTS) -> UpdateResult | None:
        """Apply some elements, or raise `BrokerError`."""
        update = self.build_update(key, elements)
        if rights != ALL_RIGHTS:
            return await self.executor.submit(replace(update, rights=rights))
        try:
            return await self.executor.submit(update)
        except BrokerError as error:
            # If the update always writes the same graphs, the fault is in the settings or in a follower's rights.
            if error.code == Forbidden.code and self.settings.current.converter.has_variable_graph:
                raise GraphValueForbidden(error.description) from error
            raise

    async def was_applied(self, key: str) -> bool:
        """Return whether an update with a key was applied.

        The store looks a key up before it runs an update, and does not remember the key of an update that fails. So an
        update that is certain to fail, such as dropping a nonexistent graph, tests the key without consuming it.

        Raises:
            BrokerError: The broker cannot apply updates at the moment, or the key belongs to another message.
        """
        if not (key and self.recognizes_keys):
            return False
        probe = Update(f"DROP GRAPH <{uuid.uuid4().urn}>", idempotency_key=key)
        try:
            result = await self.executor.submit(_decode_sender_key(probe))
        except BrokerError as error:
            if is_broker_trouble(error) or error.code == IdempotencyKeyReused.code:
                raise
            return False
        return result is not None and result.was_already_applied


def _decode_sender_key(update: Update) -> Update:
    if not update.idempotency_key.startswith("["):
        return update
    sender, key, fingerprint = json.loads(update.idempotency_key)
    return replace(update, sender_client_id=sender, idempotency_key=key, request_digest=fingerprint)
