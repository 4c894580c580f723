"""The composition of each kind of input from its parts."""

from __future__ import annotations

from dataclasses import replace

from triplewire.broker.config.connector_kinds import FEED, POST
from triplewire.gates.connectors.state.input_state import InputConnectorStateFile
from triplewire.gates.connectors.transports.loading import create_source
from triplewire.gates.sparql.update import WriteExecutor

from .applied_keys import AppliedKeys
from .attempts import Attempts
from .backlog_merge import BacklogMerge
from .feed import FeedApplier
from .input import InputConnector
from .journaled_keys import JournaledKeyExecutor
from .keyed_writes import KeyedWrites
from .ledger import InputLedger
from .ordered import OrderedApplier
from .post_intake import PostIntake
from .retry import SetAsideRetrier
from .settings import InputSettings, SettingsSwitch
from .source_intake import SourceIntake
from .submission import UpdateSubmitter


def assemble_input(
    name: str,
    settings: InputSettings,
    state: InputConnectorStateFile,
    writes: WriteExecutor,
    merge: BacklogMerge,
    *,
    recognizes_keys: bool,
) -> InputConnector:
    """Create an input without running it.

    `recognizes_keys` says whether the store deduplicates updates by idempotency key. A remote store does not.

    Raises:
        ConfigError: A file or a library is missing.
    """
    switch = SettingsSwitch(settings)
    keyed_writes = KeyedWrites(writes, recognizes_keys, switch, f"inputs.{name}", is_feed=settings.config.kind is FEED)
    if settings.config.kind is POST:
        return _assemble_for_posts(name, switch, state, keyed_writes)
    if keyed_writes.is_feed:
        return _assemble_for_feed(name, switch, state, keyed_writes)
    return _assemble_for_topic(name, switch, state, keyed_writes, merge)


def _assemble_for_posts(
    name: str, switch: SettingsSwitch, state: InputConnectorStateFile, writes: KeyedWrites
) -> InputConnector:
    ledger = InputLedger(name, state, switch)
    intake = PostIntake(state, switch, ledger, writes)
    return InputConnector(intake, SetAsideRetrier(state, switch, ledger, writes), switch, ledger, state)


def _assemble_for_topic(
    name: str, switch: SettingsSwitch, state: InputConnectorStateFile, writes: KeyedWrites, merge: BacklogMerge
) -> InputConnector:
    attempts = Attempts(name, switch)
    keys = AppliedKeys(writes, attempts)
    config = switch.current.config
    source = create_source(f"inputs.{name}", config, state, keys)
    member = merge.join(source, config.in_flight) if config.is_short_form or config.newest_by else None
    ledger = InputLedger(name, state, switch)
    submitter = UpdateSubmitter(writes, switch, attempts, keys)
    applier = OrderedApplier(submitter, state, ledger, attempts, None if member is None else member.wait_for_turn)
    intake = SourceIntake(source, applier, switch, ledger, attempts, merge_member=member)
    return InputConnector(intake, SetAsideRetrier(state, switch, ledger, writes), switch, ledger, state)


def _assemble_for_feed(
    name: str, switch: SettingsSwitch, state: InputConnectorStateFile, writes: KeyedWrites
) -> InputConnector:
    from triplewire.gates.connectors.transports import feed  # only feeds need httpx

    from .secret_mask import SecretMask

    source = feed.create_source(f"inputs.{name}", switch.current.config, state)
    switch.add_listener(lambda settings: source.restart(settings.config.every_s))
    ledger = InputLedger(name, state, switch, mask=SecretMask(source.client.secrets), reports_last_refusal=True)
    attempts = Attempts(name, switch)
    submitter = UpdateSubmitter(replace(writes, executor=JournaledKeyExecutor(writes.executor)), switch, attempts)
    applier = FeedApplier(OrderedApplier(submitter, state, ledger, attempts), state, ledger, attempts)
    intake = SourceIntake(source, applier, switch, ledger, attempts)
    retrier = SetAsideRetrier(state, switch, ledger, writes, source.is_settled)
    return InputConnector(intake, retrier, switch, ledger, state)
