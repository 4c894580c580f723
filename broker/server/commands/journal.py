"""The command `triplewire journal`, which prints a broker's records and exports its dataset."""

from __future__ import annotations

import sys
from pathlib import Path

import click

from triplewire.broker.journal.point_in_time import PointInTime
from triplewire.broker.runtime.privacy import find_umask_like, tighten_umask
from triplewire.clients.commands.help import format_examples
from triplewire.clients.commands.republish import republish

from .backup import at_option, directory_argument, warn_of_clock_anomaly
from .journal_dump import dump, search_records


@click.group(commands=[search_records, dump, republish])
def journal() -> None:
    """Find and print a broker's past changes, or export its dataset, also while the broker runs.

    See also `triplewire undo`, `backup`, `verify` and `restore`.
    """


@journal.command(
    short_help="Write the current or an earlier dataset to a file",
    epilog=format_examples("triplewire journal export data noon.nq --at 2026-05-04T12:00:00Z"),
)
@directory_argument
@click.argument("out", type=click.Path(path_type=Path))
@at_option
def export(directory: Path, out: Path, at: PointInTime | None) -> None:
    """Write the dataset to an N-Quads file, as it is now or as it was at an earlier time."""
    from triplewire.broker.journal import backup

    with tighten_umask(find_umask_like(directory)):
        result = backup.restore(directory, out, at)
    print(f"{out}: {result.quad_count} quads, as after record {result.last_sequence_number}", file=sys.stderr)
    warn_of_clock_anomaly(result.clock_anomaly_warning)
