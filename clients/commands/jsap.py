"""The command `triplewire jsap check`."""

from __future__ import annotations

import click

from triplewire.jsap.check import check as problems_of

from .help import format_examples


@click.group()
def jsap() -> None:
    """Check JSON SPARQL Application Profiles (JSAP)."""


@jsap.command(short_help="List the problems of a profile", epilog=format_examples("triplewire jsap check rooms.jsap"))
@click.argument("file", type=click.Path(exists=True, dir_okay=False))
def check(file: str) -> int:
    """List the problems of a profile. The exit code is 1 if one of them is an error rather than a warning."""
    problems = problems_of(file)
    for problem in problems:
        print(f"{file}: {problem}")
    if not problems:
        print(f"{file}: no problems")
    return 1 if any(problem.severity == "error" for problem in problems) else 0
