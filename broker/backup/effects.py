"""What a restore to an earlier state will set off, for a warning before the restore.

Each output's query is evaluated on a copy of the dataset in memory, before and after the undoing record. The outputs
will send that difference. Triggers and the passing of time can add to it, which only a running broker can tell.
"""

from __future__ import annotations

import json
import time
from collections.abc import Iterator
from itertools import islice
from pathlib import Path

from triplewire.broker.config import Config, JournalConfig, StoreConfig
from triplewire.broker.config.connector_kinds import WEBHOOK
from triplewire.broker.config.connectors import OutputConfig
from triplewire.broker.dataset.opening import open_dataset
from triplewire.broker.errors import BrokerError, ConfigError, StoreError
from triplewire.broker.journal.inspection import iter_journal_records
from triplewire.broker.journal.point_in_time import PointInTime
from triplewire.broker.journal.recovery import recover
from triplewire.broker.journal.snapshot import Snapshot, list_snapshot_sequence_numbers
from triplewire.broker.journal.undo import EarlierState, compute_undoing_delta, find_earlier_state
from triplewire.broker.model import Bindings, BindingsDelta, Notification
from triplewire.broker.readers.forking import run_job_in_forked_process
from triplewire.broker.runtime.threads import FairLock
from triplewire.broker.store.embedded import EmbeddedStore
from triplewire.gates.connectors.events import QueryResultsChange, term_text
from triplewire.gates.connectors.names import list_configured_connectors
from triplewire.gates.connectors.outputs.body import WebhookBodyTemplate, compile_body_templates
from triplewire.gates.connectors.outputs.placeholders import TemplateParser
from triplewire.gates.subscribers.internal_subscription import load_configured_query

from .directory import check_is_data_directory
from .side_files import FileKind, list_side_files

_MAX_EVALUATED_QUADS = 3_000_000  # a dataset of the disk engine may not fit into memory
_MAX_EVALUATION_S = 60
_MAX_LISTED_MESSAGES = 10
_MAX_MESSAGE_CHARS = 200


def describe_effects(source: Path, at: PointInTime, config: Config) -> Iterator[str]:
    """Yield the lines of the warning, or none if `at` is the latest state. This changes nothing.

    Raises:
        StoreError, JournalDamaged: As `find_earlier_state` does.
    """
    check_is_data_directory(source)
    state = find_earlier_state(source, at)
    if not list(islice(iter_journal_records(source, state.sequence), 1)):
        return
    yield f"this undoes all updates after record {state.sequence}, also the readings and alarms since then"
    yield "to take back one update and keep the later ones, use `triplewire undo` on the running broker instead"
    connectors = list_configured_connectors(config)
    outputs = {name.name: each for name, each in connectors.items() if isinstance(each, OutputConfig)}
    if outputs:
        yield from _describe_outputs(source, state, config, outputs)
    known_names = {output.state_name or name for name, output in outputs.items()}
    stored_names = {file.path.stem for file in list_side_files(source) if file.kind is FileKind.OUTPUT}
    if unknown_names := sorted(stored_names - known_names):
        yield (
            f"at the start, these outputs will send the changes, perhaps false alarms and all-clears: "
            f"{', '.join(unknown_names)}; their messages are unknown without the broker's settings (--config)"
        )


def _describe_outputs(source: Path, state: EarlierState, config: Config, outputs: dict[str, OutputConfig]) -> list[str]:
    """Describe the outputs' messages in a fork, so that no query can stop the restore or hold it up for long."""
    deadline = time.monotonic() + _MAX_EVALUATION_S

    def check_deadline() -> None:
        if time.monotonic() > deadline:
            raise StoreError(f"finding out takes more than {_MAX_EVALUATION_S} s")

    def describe() -> bytes:
        return json.dumps(list(_compare_results(source, state, config, outputs))).encode()

    try:
        lines: list[str] = json.loads(run_job_in_forked_process(FairLock(), describe, check_deadline))
    except StoreError as error:
        return [f"what the outputs {', '.join(outputs)} will send at the start is unknown: {error.description}"]
    return lines


def _compare_results(
    source: Path, state: EarlierState, config: Config, outputs: dict[str, OutputConfig]
) -> Iterator[str]:
    snapshots = list_snapshot_sequence_numbers(source)
    if snapshots and Snapshot.open(source, snapshots[-1]).manifest.quads > _MAX_EVALUATED_QUADS:
        raise StoreError(f"the dataset has more than {_MAX_EVALUATED_QUADS:,} quads")
    dataset = open_dataset(StoreConfig(), JournalConfig())
    store = EmbeddedStore(dataset, config.sparql, config.limits)
    store.now_ns = time.time_ns()
    last_sequence = recover(source, dataset.store).last_sequence_number
    present_results = {name: _evaluate(store, name, output) for name, output in outputs.items()}
    dataset.write_delta(compute_undoing_delta(source, state, last_sequence))
    for name, output in outputs.items():
        yield from _describe_output(name, output, present_results[name], _evaluate(store, name, output))
    if any(trigger.is_enabled for trigger in config.triggers.values()):
        yield "triggers and new readings can make the outputs send more"
    if any(alarm.is_enabled for alarm in config.alarms.values()):
        yield "the alarm rules then judge the earlier readings, which can make the outputs send more"


def _evaluate(store: EmbeddedStore, name: str, output: OutputConfig) -> Bindings | str:
    """Return the results of an output's query, or the reason why they are unknown."""
    try:
        return store.evaluate(load_configured_query(f"outputs.{name}", output))
    except (BrokerError, ConfigError) as error:
        return str(error)


def _describe_output(name: str, output: OutputConfig, before: Bindings | str, after: Bindings | str) -> Iterator[str]:
    if isinstance(before, str) or isinstance(after, str):
        yield f"what the output {name} will send is unknown: {before if isinstance(before, str) else after}"
        return
    delta = BindingsDelta.between(before.vars, before.bag(), after.bag())
    change = QueryResultsChange.from_notification(Notification("", None, 1, delta))
    rows = [("body_removed", row) for row in sorted(change.removed.elements())]
    rows += [("body", row) for row in sorted(change.added.elements())]
    try:
        templates = _compile_templates(name, output, before.vars)
    except ConfigError as error:
        yield f"what the output {name} will send is unknown: {error}"
        return
    if templates:
        rows = [(setting, row) for setting, row in rows if setting in templates]
    yield f"at the start, the output {name} will send{':' if rows else ' nothing for this'}"
    for setting, row in rows[:_MAX_LISTED_MESSAGES]:
        terms = json.loads(row)
        if templates:
            text = templates[setting].render(terms).decode(errors="replace")
        else:
            values = " ".join(f"{variable}={term_text(term)}" for variable, term in terms.items())
            text = f"{'added' if setting == 'body' else 'removed'}: {values}"
        yield f"  {' '.join(text.split())[:_MAX_MESSAGE_CHARS]}"
    if len(rows) > _MAX_LISTED_MESSAGES:
        yield f"  ... and {len(rows) - _MAX_LISTED_MESSAGES:,} more"


def _compile_templates(name: str, output: OutputConfig, variables: tuple[str, ...]) -> dict[str, WebhookBodyTemplate]:
    if output.kind is not WEBHOOK:
        return {}
    return compile_body_templates(f"outputs.{name}", output, TemplateParser(f"outputs.{name}", output.zone, variables))
