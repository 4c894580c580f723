"""The command `import undo`, which lists the imports of readings, and removes the readings of some."""

from __future__ import annotations

import os
import sys

import click

from triplewire.broker.values.listings import name_first
from triplewire.broker.values.redaction import redact_url
from triplewire.clients.commands.common import CredentialAndTlsOptions, broker_options, format_count
from triplewire.clients.commands.help import SectionedCommand, format_examples
from triplewire.clients.historic.loading.dataset_undo import undo_import
from triplewire.clients.historic.loading.history_undo import undo_backfills
from triplewire.clients.historic.loading.import_log import ImportLog, ImportRecord
from triplewire.clients.historic.loading.online import OnlineLoadSettings
from triplewire.clients.historic.loading.stored_readings import BrokerLookup
from triplewire.clients.historic.overlap_warnings import UNKNOWN_UNION_WARNING
from triplewire.clients.prefixes import escape_control_characters
from triplewire.clients.sparql import SparqlClient

from .options import LoadDestination
from .progress import show_spinner
from .recording import format_start
from .terminal import print_warning
from .turns import lock_target

_RETRY_TIMEOUT_S = OnlineLoadSettings().retry_timeout_s


@click.command(
    cls=SectionedCommand,
    short_help="Remove the readings of an earlier import",
    epilog=format_examples("triplewire import undo", "triplewire import undo 3fa2c1d8"),
)
@broker_options()
@click.argument("ids", nargs=-1, metavar="[ID]...")
def undo(ids: tuple[str, ...], url: str, access: CredentialAndTlsOptions) -> None:
    """Remove the readings of earlier imports from a running broker. Without an ID, list the imports, oldest first.

    The command knows the imports that you have made on this machine. It keeps the readings that the broker had before
    an import, those that your other imports have stated too, and the descriptions of sensors. It restores the values
    that an import has replaced.

    An archive keeps the readings that an import has put into the dataset, and archives their removal too. To leave
    them out, run `archive write` again, and give --as-of now to `archive query` and `archive rollup`.

    After an interruption, run the same command again. If readings remain that may have to go, the command describes
    them and fails, and the import stays in the list.
    """
    records = ImportLog(os.environ).list_records()
    if not ids:
        for record in records:
            print(*map(escape_control_characters, _describe_import(record)), sep="  ")
        if not records:
            print("there are no imports of readings to undo; to correct a register, import it again", file=sys.stderr)
        return
    if unknown := set(ids) - {record.id for record in records}:
        raise click.UsageError(f"there is no import {min(unknown)}; `triplewire import undo` lists the imports")
    changes_dataset = any(record.history is None for record in records if record.id in ids)
    destination = LoadDestination(url, None, None, None, access)
    with destination.create_client() as client:
        # The newest comes first, so that no readings are handed to an import that is undone next.
        for record in reversed(records):
            if record.id in ids:
                with lock_target(record.history), show_spinner("removing"):
                    summary = undo_logged_import(record.id, destination, client)
                print(summary, file=sys.stderr)
    if changes_dataset:
        print("note: if you keep an archive, read it with --as-of now to leave these readings out", file=sys.stderr)


def undo_logged_import(id_: str, destination: LoadDestination, client: SparqlClient) -> str:
    """Undo an import, remove it from the log, and return a summary. The caller holds the lock of its target.

    Raises:
        click.ClickException, HistoryError, ClientError: The import is not completely undone, and stays in the log.
    """
    url = redact_url(destination.url).rstrip("/")
    records = ImportLog(os.environ).list_records()  # The log may have changed during the wait for the lock.
    record = next((record for record in records if record.id == id_), None)
    if record is None:
        raise click.ClickException(f"another command has removed the import {id_} from the list")
    if record.history is None:
        lookup = BrokerLookup(client, _RETRY_TIMEOUT_S)
        counts = undo_import(record, records, lookup, url)
        if lookup.has_doubts:
            print_warning(UNKNOWN_UNION_WARNING)
        summary = f"{counts.removed_quads:,} quads removed"
        if counts.restored_results:
            summary += f", {format_count(counts.restored_results, 'result')} restored"
        has_changes = counts.removed_quads or counts.restored_results
        if counts.lost_ids and has_changes:
            print_warning(
                f"this copy of the dataset has nothing that the later imports {' '.join(counts.lost_ids)} have added, "
                "so the undo has not kept the readings that they share. If you need those, import their files again"
            )
        if counts.undecided_observations:
            outcome = f"is only partly undone ({summary})" if has_changes else "is not undone, and nothing has changed"
            raise click.ClickException(
                f"the import {id_} {outcome}. Later imports ({' '.join(counts.undecided_ids)}) have also stated "
                f"{format_count(counts.undecided_observations, 'observation')} of it, and the log does not say whether "
                f"they went into this dataset. If they did not, delete their records in {record.folder.parent}, and "
                "run this command again"
            )
        record.remove()
        if not has_changes:
            return (
                f"nothing has changed: the readings of the import {id_} were there before it, are in other imports "
                "too, or were replaced or deleted since. It is no longer in the list"
            )
        return f"the import {id_} is undone: {summary}"
    undo_backfills(record, records, client, url, _RETRY_TIMEOUT_S)
    record.remove()
    return f"the import {id_} is undone: the history {record.history} is as without it"


def _describe_import(record: ImportRecord) -> list[str]:
    source = name_first([file.name for file in record.origin.files]) or "(parts or remote sources)"
    target = f"history {record.history}" if record.history else record.graph or "dataset"
    return [record.id, format_start(record), source, record.origin.mapping_name, record.destination, target]
