"""Helpers for `tests/end_to_end/same_values`, which checks that all entrances read a spelling alike.

An *entrance* gives a spelling to one setting, option, URL parameter or file, and returns what that has caused.
`docs/reference/values.md` lists the intended differences.
"""

from __future__ import annotations

from datetime import UTC, datetime
from itertools import count

from click import BadParameter
from click.testing import CliRunner

from triplewire.broker.config import Config, build_section
from triplewire.broker.errors import ConfigError
from triplewire.clients.cli import cli
from triplewire.clients.historic.errors import MappingError

from .value_histories import HTTP

EX = "http://example.org/"
PREFIXES = {"ex": EX}
REFUSED = "refused"
NUMBERS = count()


# Each graph has one triple, whose object tells which graph a query has read.
GRAPHS = (f"{EX}site", f"{EX}old", "ex:old", "other:site")
INSERT_GRAPHS = "INSERT DATA { %s }" % " ".join(f'GRAPH <{iri}> {{ <urn:s> <urn:in> "in={iri};" }}' for iri in GRAPHS)  # noqa: UP031 - braces
READ_DEFAULT = "SELECT ?o { ?s <urn:in> ?o }"
READ_NAMED = "SELECT ?o { GRAPH ?g { ?s <urn:in> ?o } }"

ONE_GRAPH = {
    f"{EX}site": {f"{EX}site"},
    f"<{EX}site>": {f"{EX}site"},
    "ex:site": {f"{EX}site"},
    "ex:old": {f"{EX}old"},
    "<ex:old>": {"ex:old"},
    "<other:site>": {"other:site"},
}

NOON = datetime(2026, 7, 1, 12, tzinfo=UTC)
TEN = datetime(2026, 5, 4, 10, tzinfo=UTC)
MIDNIGHT = datetime(2026, 5, 5, tzinfo=UTC)


def assert_meanings(entrance, expected):
    def attempt(spelling):
        try:
            return entrance(spelling)
        except (ConfigError, MappingError, BadParameter):
            return REFUSED

    meanings = {spelling: attempt(spelling) for spelling in expected}
    assert meanings == expected, meanings


def write_import(folder, rows, settings="", time_settings=""):
    folder.mkdir()
    lines = [f'row{number}x,"{time}",{zone},1\n' for number, (time, zone) in enumerate(rows)]
    (folder / "rows.csv").write_text(f"id,time,zone,value\n{''.join(lines)}")
    (folder / "mapping.toml").write_text(
        f"""base = "{EX}"
        sensor = {{ column = "id" }}
        source = {{ path = "rows.csv" }}
        observation = [{{ property = "urn:p", value = "value" }}]
        prefixes = {{ ex = "{EX}" }}
        {settings}
        [time]
        column = "time"
        {time_settings}"""
    )
    return folder / "mapping.toml"


def build_config(**sections):
    return build_section(
        Config, {"sparql": {"prefixes": PREFIXES}, "scheduler": {"reader_isolation": "thread"}, **sections}
    )


def run_command(site, *arguments):
    result = CliRunner().invoke(cli, [*map(str, arguments), "--url", site.http])
    return result.stdout if result.exit_code == 0 else REFUSED


def send_request(site, path, **parameters):
    response = HTTP.request("POST" if path == "update" else "GET", f"{site.http}/{path}", **parameters)
    return REFUSED if response.status_code == 400 else response.text
