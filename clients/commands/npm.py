"""The command `triplewire npm pack`."""

from __future__ import annotations

import gzip
import io
import json
import tarfile
from collections.abc import Iterator
from importlib.resources import files
from importlib.resources.abc import Traversable
from pathlib import Path

import click

from .help import format_examples


@click.group()
def npm() -> None:
    """Package the JavaScript client."""


@npm.command(short_help="Write the client as an npm package", epilog=format_examples("triplewire npm pack"))
def pack() -> None:
    """Write the JavaScript client as a .tgz file in the current directory, and print its name for `npm install`."""
    folder = files("triplewire.gates.web").joinpath("client")
    manifest = json.loads(folder.joinpath("package.json").read_bytes())
    # The archive has no times or owners, because npm's lock file records its hash.
    buffer = io.BytesIO()
    with tarfile.open(fileobj=buffer, mode="w") as archive:
        for name, content in _read_files(folder, ["package.json", *manifest["files"]], "package"):
            member = tarfile.TarInfo(name)
            member.size = len(content)
            archive.addfile(member, io.BytesIO(content))
    path = Path(f"{manifest['name']}-{manifest['version']}.tgz")
    try:
        path.write_bytes(gzip.compress(buffer.getvalue(), mtime=0))
    except OSError as error:
        raise click.FileError(str(path), error.strerror) from error
    print(f"./{path}")


def _read_files(folder: Traversable, names: list[str], prefix: str) -> Iterator[tuple[str, bytes]]:
    """Yield the path below `prefix` and the content of each named file, and of all files in each named folder."""
    for name in sorted(names):
        entry = folder.joinpath(name)
        if entry.is_dir():
            yield from _read_files(entry, [child.name for child in entry.iterdir()], f"{prefix}/{name}")
        else:
            yield f"{prefix}/{name}", entry.read_bytes()
