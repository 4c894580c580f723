"""The command `triplewire unprotect`, with which an owner gives up a protection that a data directory remembers."""

from __future__ import annotations

import contextlib
import sys
from pathlib import Path

import click

from triplewire.broker.runtime.owner_file import DEFAULT_DATA_DIRECTORY
from triplewire.clients.commands.help import format_examples


@click.command(epilog=format_examples("triplewire unprotect logins permissions", "triplewire unprotect shapes"))
@click.option(
    "--data",
    metavar="DIR",
    type=click.Path(exists=True, file_okay=False, path_type=Path),
    default=DEFAULT_DATA_DIRECTORY,
    show_default=True,
    help="The data directory of the stopped broker.",
)
@click.argument("names", nargs=-1, required=True, type=click.Choice(["logins", "permissions", "shapes"]))
def unprotect(data: Path, names: tuple[str, ...]) -> None:
    """Let a stopped broker's data be used without its logins, its permissions file or its shapes.

    A data directory remembers these protections, and refuses a start or a load that lacks one. This command makes it
    forget those that you name, until a broker runs with them again. It changes neither the data nor the settings.
    """
    from triplewire.broker.backup.directory import is_data_directory
    from triplewire.broker.dataset.directory.protection_file import Protection, give_up_protections, read_protections
    from triplewire.broker.journal.copy_folder import is_copy
    from triplewire.broker.journal.directory_format import check_format
    from triplewire.broker.journal.lock import DirectoryLock

    check_format(data)
    if not (is_data_directory(data) or is_copy(data) or read_protections(data)):
        raise click.UsageError(f"{data} is no broker's data directory")
    with contextlib.ExitStack() as stack:
        stack.callback(DirectoryLock(data).release)
        give_up_protections(data, [Protection(name) for name in names])
    print(f"{data} can now be used without {' and '.join(names)}", file=sys.stderr)
