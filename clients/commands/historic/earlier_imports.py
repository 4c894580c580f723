"""Settles what becomes of the readings that the same file has stored with another mapping.

A corrected zone, date order or sensor gives the readings other IRIs, so the import would store them a second time. But
a second mapping can also read other columns of the file. The command cannot tell which it is, so the user decides.

To replace an earlier import is to undo it before anything is loaded. No reading is then ever stored twice, and the same
command completes a replacement that was interrupted.
"""

from __future__ import annotations

import sys
import time
from collections import defaultdict
from collections.abc import Callable, Iterable, Sequence
from dataclasses import dataclass, replace
from typing import Final

import click

from triplewire.broker.errors import BrokerRefused
from triplewire.clients.historic.loading.import_log import ImportRecord
from triplewire.clients.sparql import SparqlClient

from .doubts import Consent, print_doubts
from .options import LoadDestination
from .recording import ImportRecorder, format_start
from .terminal import is_interactive
from .undo import undo_logged_import

# A history lists a backfill for as long as it can undo it.
_LISTED_EDIT_NS: Final = 7 * 86_400 * 10**9


@dataclass(frozen=True, slots=True)
class EarlierImports:
    """The imports of a file with one other mapping, whose readings would stay beside the new ones.

    `obstacle` says why this command cannot replace them, or is empty.
    """

    records: Sequence[ImportRecord]
    doubt: str
    obstacle: str


def find_earlier_imports(
    recorder: ImportRecorder,
    destination: LoadDestination,
    records: Iterable[ImportRecord],
    leaves_readings: Callable[[ImportRecord], bool],
) -> list[EarlierImports]:
    """Group some imports of the same content by their mappings, and return the groups that would leave readings."""
    records_by_mapping: defaultdict[str, list[ImportRecord]] = defaultdict(list)
    for record in records:
        records_by_mapping[record.origin.mapping_hash].append(record)
    groups = []
    for group in records_by_mapping.values():
        if not any(map(leaves_readings, group)):
            continue
        last = group[-1]
        file = recorder.origin.find_shared_file(last.origin)
        doubt = (
            f"{file.name if file else 'the file'} was imported on {format_start(last)} ({last.origin.mapping_name}) "
            "with another mapping or another version of Triplewire, and those readings would stay beside the new "
            f"ones. This removes them: {recorder.format_undo_command(group)}"
        )
        obstacle = ""
        if destination.data is not None:
            obstacle = "only a running broker can undo the earlier import"
        elif not all(recorder.origin.has_all_files_of(record.origin) for record in group):
            obstacle = "the earlier import has also read other files, whose readings an undo would remove"
        groups.append(EarlierImports(group, doubt, obstacle))
    return groups


def find_earlier_backfills(
    recorder: ImportRecorder,
    destination: LoadDestination,
    client: SparqlClient,
    history: str,
    leaves_points: Callable[[ImportRecord], bool],
) -> list[EarlierImports]:
    """Return the imports of the same content into a history whose points would stay beside the new ones."""
    dataset_id = client.dataset_facts().id

    def is_stored(record: ImportRecord) -> bool:
        has_reached = bool(record.has_reached(dataset_id, recorder.destination))
        if record.last_run_ns < time.time_ns() - _LISTED_EDIT_NS:
            return has_reached
        try:
            return not record.read_edits().isdisjoint(edit.edit for edit in client.edit_history(history).iter_edits())
        except BrokerRefused:
            return has_reached

    records = filter(is_stored, recorder.list_other_mappings(history, dataset_id))
    return find_earlier_imports(recorder, destination, records, leaves_points)


def choose_replaced_imports(groups: Sequence[EarlierImports], consent: Consent) -> list[ImportRecord]:
    """Return the imports that the user wants to replace, oldest first.

    Raises:
        click.ClickException: The user has not decided, or wants to replace imports that this command cannot undo.
    """
    if consent.earlier == "keep":
        return []
    if len(groups) > 1:  # The user has kept one beside another, so one answer need not fit all.
        if not is_interactive():
            print_doubts([group.doubt for group in groups])
            raise click.ClickException(
                "nothing was loaded, because the file was imported with several other mappings. Undo those imports "
                "that this one corrects, and add --earlier keep"
            )
        consent = replace(consent, earlier="")
    records: list[ImportRecord] = []
    for group in groups:
        if not consent.earlier or group.obstacle:
            print_doubts([group.doubt])
        if consent.choose_for_earlier_import() == "keep":
            continue
        if group.obstacle:
            raise click.ClickException(
                f"nothing was loaded, because {group.obstacle}. Undo it yourself, or keep it with --earlier keep"
            )
        records += group.records
    return sorted(records, key=lambda record: record.created_ns)


def undo_replaced_imports(records: Sequence[ImportRecord], destination: LoadDestination) -> None:
    """Undo imports, which are listed oldest first. The caller holds the lock of their target."""
    with destination.create_client() as client:
        for record in reversed(records):
            print(undo_logged_import(record.id, destination, client), file=sys.stderr)
