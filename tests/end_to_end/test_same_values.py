"""Every entrance reads graph names, zones, times, values and IDs alike, except as `docs/reference/values.md` lists.

An *entrance* gives a spelling to one setting, option, URL parameter or file, and returns what that has caused.
"""

from __future__ import annotations

import csv
import json
import re
import tomllib
from datetime import UTC, datetime, timedelta
from decimal import Decimal
from fractions import Fraction
from functools import partial, reduce
from itertools import count
from random import Random

import pytest
from click import BadParameter, Context
from click.testing import CliRunner
from pyoxigraph import RdfFormat, parse
from support.reloading import ReloadableBroker
from support.spark import shared_session
from support.subscriber import Subscriber
from support.value_histories import HTTP, get_history, observe, parse_rows, update
from support.waiting import wait_until
from support.webhooks import WebhookServer

from triplewire.broker.config import Config, build_section
from triplewire.broker.errors import ConfigError
from triplewire.broker.model import Query, Update
from triplewire.broker.security.permissions import Permissions
from triplewire.broker.server.parts.automation import AutomationPart
from triplewire.broker.server.parts.connectors import ConnectorsPart
from triplewire.broker.server.settings.checking import check_settings
from triplewire.broker.server.stores import open_store
from triplewire.broker.wire.items import Item, encode_event
from triplewire.clients.cli import cli
from triplewire.clients.historic.errors import MappingError
from triplewire.clients.historic.mappings import read_mapping
from triplewire.clients.historic.part_files import NQuadsPartFiles
from triplewire.clients.historic.parts.output import MappingRunSettings
from triplewire.clients.historic.parts.report import RejectedRowLimit
from triplewire.clients.historic.plain.run import run_mapping_without_spark
from triplewire.gates.connectors.message import InputMessage
from triplewire.gates.connectors.outputs.placeholders import TemplateParser

pytestmark = pytest.mark.timeout(600)

EX = "http://example.org/"
PREFIXES = {"ex": EX}
REFUSED = "refused"
NUMBERS = count()

# --- the spellings and their meanings ---------------------------------------------------------------------------------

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
    "other:site": {"other:site"},
}
BOTH_GRAPHS = ONE_GRAPH | {"ex:old": {f"{EX}old", "ex:old"}}
EXISTING_GRAPH = ONE_GRAPH | {"ex:old": {"ex:old"}}
DECLARED_ONLY = ONE_GRAPH | {"other:site": REFUSED}
IRI_ONLY = EXISTING_GRAPH | {f"<{EX}site>": REFUSED, "<ex:old>": REFUSED, "ex:site": set()}

NOON = datetime(2026, 7, 1, 12, tzinfo=UTC)
ZONES = {"UTC": 0, "Z": 0, "Europe/Berlin": 120, "+01:00": 60, "+0100": 60, "+01": 60, "-05:30": -330, "+15:00": 900}
ZONES |= dict.fromkeys(("Berlin", "+01:60", "+24:00"), REFUSED)
IMPORT_ZONES = ZONES | {"+15:00": REFUSED}

TEN = datetime(2026, 5, 4, 10, tzinfo=UTC)
MIDNIGHT = datetime(2026, 5, 5, tzinfo=UTC)
TIMES = {
    "2026-05-04T10:00:00Z": TEN,
    "2026-05-04T12:00:00.000+02:00": TEN,
    "2026-05-04T12:00+0200": TEN,
    "2026-05-04 10:00:00 UTC": TEN,
    "2026/5/4 9:00:00 -01": TEN,
    "20260504T100000Z": TEN,
    "20260504 10:00:00Z": TEN,
    "2026-05-04T12:00:00+02:00[Europe/Rome]": TEN,
    "2026-05-04T24:00Z": MIDNIGHT,
    "2026-05-04T10Z": TEN,
    "20260504T1000Z": TEN,
    "2026-W19-1T10:00Z": TEN,
    "2026-124T10:00Z": TEN,
    "2026-02-30T10:00:00Z": REFUSED,
    "04.05.2026 10:00": REFUSED,
}
IMPORT_TIMES = TIMES | dict.fromkeys(
    ("2026-05-04T10Z", "20260504T1000Z", "2026-W19-1T10:00Z", "2026-124T10:00Z"), REFUSED
)

# A format and a value, and the time that an input stores.
PATTERNS = {
    ("dd.MM.yyyy HH:mm", "4.5.2026 10:00"): "2026-05-04T10:00:00Z",
    ("dd.MM.yyyy HH:mm", "04.05.2026 24:00"): "2026-05-05T00:00:00Z",
    ("dd.MM.yyyy HH:mm", "04.05.2026 15:4"): REFUSED,
    ("d MMMM yyyy h:mm a", "4 March 2026 12:30 am"): "2026-03-04T00:30:00Z",
    ("yyyyMMdd'T'HHmmssZ", "20260504T120000+0200"): "2026-05-04T10:00:00Z",
    ("epoch_ms", "1777888800500"): "2026-05-04T10:00:00.5Z",
    ("dd.MM.yy HH:mm", "04.05.95 10:00"): "1995-05-04T10:00:00Z",
    ("dd.MM.yyyy hh:mm", "04.05.2026 12:30"): "2026-05-04T12:30:00Z",
    ("dd.MM.yyyy hh:mm", "04.05.2026 15:30"): "2026-05-04T15:30:00Z",
    ("dd.MM.yyyy HH:mm a", "04.05.2026 03:30 PM"): "2026-05-04T15:30:00Z",
    ("dd.MM.yyyy HH:mm:ss", "04.05.2026 10:5:00"): "2026-05-04T10:05:00Z",
    ("dd.MM.yyyy HH:mmXXX", "04.05.2026 12:00+0200"): "2026-05-04T10:00:00Z",
    ("dd.MM.yyyy HH:mm", "04.05.2026  10:00"): "2026-05-04T10:00:00Z",
    ("dd.MM.yyyy HH:mm:ss.SSS", "04.05.2026 10:00:00.123456"): "2026-05-04T10:00:00.123456Z",
    ("dd.MM. HH:mm", "04.05. 10:00"): REFUSED,
    ("epoch_s", "1777888800000"): REFUSED,
    ("epoch_ms", "1777888800"): REFUSED,
}
IMPORT_PATTERNS = PATTERNS | {
    ("dd.MM.yy HH:mm", "04.05.95 10:00"): "2095-05-04T10:00:00Z",
    ("dd.MM.yyyy hh:mm", "04.05.2026 12:30"): "2026-05-04T00:30:00Z",
    ("dd.MM.yyyy hh:mm", "04.05.2026 15:30"): REFUSED,
    ("dd.MM.yyyy HH:mm a", "04.05.2026 03:30 PM"): REFUSED,
    ("dd.MM.yyyy HH:mm:ss", "04.05.2026 10:5:00"): REFUSED,
    ("dd.MM.yyyy HH:mmXXX", "04.05.2026 12:00+0200"): REFUSED,
    ("dd.MM.yyyy HH:mm", "04.05.2026  10:00"): REFUSED,
    ("dd.MM.yyyy HH:mm:ss.SSS", "04.05.2026 10:00:00.123456"): REFUSED,
    ("dd.MM. HH:mm", "04.05. 10:00"): "1970-05-04T10:00:00Z",
    ("epoch_s", "1777888800000"): "2026-05-04T10:00:00Z",
    ("epoch_ms", "1777888800"): "1970-01-21T13:51:28.8Z",
}


def assert_meanings(entrance, expected):
    def attempt(spelling):
        try:
            return entrance(spelling)
        except (ConfigError, MappingError, BadParameter):
            return REFUSED

    assert {spelling: attempt(spelling) for spelling in expected} == expected


# --- what the entrances share -----------------------------------------------------------------------------------------


@pytest.fixture(scope="module")
def webhook():
    server = WebhookServer().start()
    yield server
    server.stop()


@pytest.fixture(scope="module")
def site(tmp_path_factory, webhook):
    """A broker with the graphs, a history, and outputs and streams for each spelling of a graph's name."""
    outputs, streams = {}, {}
    for number, name in enumerate(ONE_GRAPH):
        streams[f"store_graph{number}"] = {"store_graph": name}
        for setting, query in (("default_graphs", READ_DEFAULT), ("named_graphs", READ_NAMED)):
            section = {"query": query, setting: [name]}
            streams[f"{setting}{number}"] = {"kind": "subscription", **section}
            outputs[f"{setting}{number}"] = {"url": f"{webhook.url}/{setting}{number}", **section}
    query = f"PREFIX : <{EX}> SELECT * {{ ?o :of ?s ; :result ?v ; :at ?t }}"
    folder = tmp_path_factory.mktemp("site")
    broker = ReloadableBroker(
        folder / "broker.toml",
        *("--data", folder / "data"),
        sparql={"prefixes": PREFIXES},
        scheduler={"reader_isolation": "thread"},
        outputs=outputs,
        streams=streams,
        history={"h": {"query": query, "key": "s", "value": "v", "time": "t"}},
    )
    update(broker, INSERT_GRAPHS)
    # Each time has a point just before it, so that a reading that is too early also shows.
    moments = [moment - timedelta(seconds=lead_s) for moment in (TEN, MIDNIGHT) for lead_s in (0, 1)]
    observe(broker, ("noon", NOON.isoformat(), 0), *(("s", moment.isoformat(), 0) for moment in moments))
    yield broker
    assert broker.running.stop() == 0


@pytest.fixture(params=["plain", pytest.param("spark", marks=pytest.mark.slow)])
def engine(request, tmp_path_factory):
    if request.param == "plain":
        return run_mapping_without_spark
    from triplewire.clients.historic.mapping_run import run_mapping

    return partial(run_mapping, shared_session(tmp_path_factory))


@pytest.fixture
def run_import(engine, tmp_path):
    """A function that imports a file with the columns `time` and `zone`, and returns the quads of each row."""

    def run(rows, settings="", time_settings=""):
        folder = tmp_path / str(next(NUMBERS))
        engine(read_mapping(write_import(folder, rows, settings, time_settings), EX), {}, str(folder / "out"))
        quads = NQuadsPartFiles(str(folder / "out")).open_concatenated(lambda _: None).read().decode().splitlines()
        return [[quad for quad in quads if f"row{number}x" in quad.split()[0]] for number in range(len(rows))]

    return run


def write_import(folder, rows, settings="", time_settings=""):
    folder.mkdir()
    lines = [f"row{number}x,{time},{zone},1\n" for number, (time, zone) in enumerate(rows)]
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


# --- graphs -----------------------------------------------------------------------------------------------------------


def find_read_graphs(text):
    return REFUSED if text == REFUSED else set(re.findall("in=(.*?);", text))


def find_written_graphs(site, subject):
    query = f'SELECT DISTINCT ?g {{ GRAPH ?g {{ ?s ?p ?o FILTER(STRSTARTS(STR(?s), "{subject}")) }} }}'
    rows = json.loads(send_request(site, "query", params={"query": query}))["results"]["bindings"]
    return {row["g"]["value"] for row in rows}


def copy_with_update(site, where, send):
    """Send an update that copies the objects that it can read, and return the graphs that they came from."""
    subject = f"<urn:copy:{next(NUMBERS)}>"
    if send(f"INSERT {{ {subject} <urn:copy> ?o }} WHERE {{ {where} }}") == REFUSED:
        return REFUSED
    return find_read_graphs(send_request(site, "query", params={"query": f"SELECT * {{ {subject} ?p ?o }}"}))


@pytest.mark.parametrize(
    ("section", "setting", "text", "kind"),
    [
        ("inference", "rules", "CONSTRUCT { ?s <urn:also> ?o } WHERE { ?s <urn:in> ?o }", "inferred"),
        (
            "validation",
            "shapes",
            "PREFIX sh: <http://www.w3.org/ns/shacl#> [] sh:targetSubjectsOf <urn:in> ; sh:class <urn:C> .",
            "report",
        ),
    ],
    ids=["inference", "validation"],
)
def test_graphs_of_inference_and_validation(tmp_path, section, setting, text, kind):
    file = tmp_path / ("rules.rq" if setting == "rules" else "shapes.ttl")
    file.write_text(text)

    def derive(name):
        store = open_store(build_config(**{section: {setting: [str(file)], "graphs": [name]}}))
        try:
            store.apply_update(Update(INSERT_GRAPHS))
            names = {row[0].value for row in store.evaluate(Query("SELECT ?g { GRAPH ?g { ?s ?p ?o } }")).rows}
        finally:
            store.close()
        return {iri for iri in GRAPHS if f"urn:triplewire:{kind}:{iri}" in names}

    assert_meanings(derive, BOTH_GRAPHS)


def test_graphs_of_retention():
    def list_covered(name):
        policy = {"time_property": "ex:at", "max_age": "1d", "graphs": [name]}
        sections = check_settings(build_config(retention={"old": policy})).sections[AutomationPart]
        return {graph.value for graph in sections.expiry_rules["retention.old"].graphs}

    assert_meanings(list_covered, DECLARED_ONLY)


def test_graph_of_an_alarm_rule():
    def list_graphs(name):
        rule = {"query": "SELECT * { ?s ex:t ?t }", "key": "s", "when": "?t > 30", "graph": name}
        sections = check_settings(build_config(alarms={"warm": rule})).sections[AutomationPart]
        return {sections.alarm_rules["warm"].graph.value}

    assert_meanings(list_graphs, DECLARED_ONLY)


@pytest.mark.parametrize("key", ["read", "write"])
def test_graphs_of_permissions(tmp_path, key):
    def list_granted(name):
        (tmp_path / "permissions.toml").write_text(f'default = {{ scopes = ["query", "update"], {key} = ["{name}"] }}')
        _, rights = Permissions(tmp_path / "permissions.toml", prefixes=PREFIXES).get_client_scopes_and_rights("a")
        return (rights.readable_graphs if key == "read" else rights.writable_graphs) & set(GRAPHS)

    assert_meanings(list_granted, BOTH_GRAPHS)


@pytest.mark.parametrize(("setting", "expected"), [("default_graphs", BOTH_GRAPHS), ("named_graphs", ONE_GRAPH)])
def test_graphs_of_outputs(site, webhook, setting, expected):
    def receive(name):
        path = f"/{setting}{list(expected).index(name)}"
        return wait_until(
            lambda: find_read_graphs(str([each.body for each in webhook.came if each.target.endswith(path)]))
        )

    assert_meanings(receive, expected)


@pytest.mark.parametrize("setting", ["default_graphs", "named_graphs"])
def test_graphs_of_subscription_streams(site, setting):
    def consume(name):
        url = f"{site.running.streams}/{setting}{list(ONE_GRAPH).index(name)}/long-polling"
        return wait_until(lambda: find_read_graphs(HTTP.get(f"{url}?past-events-limit=9&non-blocking=1").text))

    assert_meanings(consume, ONE_GRAPH)


def test_graph_in_which_a_stream_stores(site):
    def publish(name):
        subject = f"urn:event:{next(NUMBERS)}:"
        event = encode_event(Item(subject, "source", "text/turtle", f"<{subject}> <urn:p> 1 .".encode()))
        url = f"{site.running.streams}/store_graph{list(ONE_GRAPH).index(name)}/publish"
        HTTP.post(url, content=event, headers={"Content-Type": "application/ztreamy-event"}).raise_for_status()
        return wait_until(lambda: find_written_graphs(site, subject))

    assert_meanings(publish, ONE_GRAPH)


@pytest.mark.parametrize(
    "arguments",
    [
        ("query", READ_DEFAULT, "--default-graph"),
        ("query", READ_NAMED, "--named-graph"),
        ("subscribe", READ_DEFAULT, "--count=0", "--default-graph"),
        ("export", "--format=ntriples", "--graph"),
    ],
    ids=lambda arguments: f"{arguments[0]} {arguments[-1]}",
)
@pytest.mark.quick_cases(1)
def test_graph_options_that_read(site, arguments):
    assert_meanings(lambda name: find_read_graphs(run_command(site, *arguments, name)), EXISTING_GRAPH)


@pytest.mark.slow
@pytest.mark.parametrize(
    ("option", "where"), [("--using-graph", "?s <urn:in> ?o"), ("--using-named-graph", "GRAPH ?g { ?s <urn:in> ?o }")]
)
def test_graph_options_of_update(site, option, where):
    def copy(name):
        return copy_with_update(site, where, lambda text: run_command(site, "update", text, option, name))

    assert_meanings(copy, EXISTING_GRAPH)


def test_graph_option_of_load(site, tmp_path):
    def load(name):
        subject = f"urn:load:{next(NUMBERS)}:"
        (tmp_path / "a.nt").write_text(f"<{subject}> <urn:p> <urn:o> .\n")
        run_command(site, "load", tmp_path / "a.nt", "--graph", name)
        return find_written_graphs(site, subject)

    assert_meanings(load, EXISTING_GRAPH)


@pytest.mark.slow
def test_graph_option_of_import(site, tmp_path, monkeypatch):
    monkeypatch.setenv("XDG_STATE_HOME", str(tmp_path / "state"))

    def import_into(name):
        base = f"http://localhost/{next(NUMBERS)}/"
        mapping = write_import(tmp_path / str(next(NUMBERS)), [("2026-05-04", "")])
        mapping.write_text(mapping.read_text().replace(f'base = "{EX}"', f'base = "{base}"'))
        run_command(site, "import", mapping.with_name("rows.csv"), "--mapping", mapping, "--no-spark", "--graph", name)
        return find_written_graphs(site, base)

    assert_meanings(import_into, EXISTING_GRAPH)


def test_graph_of_a_mapping(run_import):
    def map_into(name):
        (quads,) = run_import([("2026-05-04", "")], f'graph = "{name}"')
        return {quad.split()[-2].strip("<>") for quad in quads}

    assert_meanings(map_into, DECLARED_ONLY)


def test_protocol_parameters_are_plain_iris(site):
    def query(parameter, text, name):
        return find_read_graphs(send_request(site, "query", params={"query": text, parameter: name}))

    def copy(name):
        return copy_with_update(
            site,
            "?s <urn:in> ?o",
            lambda text: send_request(site, "update", data={"update": text, "using-graph-uri": name}),
        )

    def subscribe(name):
        with Subscriber(site.running.ws) as subscriber:
            reply = subscriber.exchange({"subscribe": {"sparql": READ_DEFAULT, "default-graph-uri": name}})
        return REFUSED if "error" in reply else find_read_graphs(str(reply))

    def get_graph(name):
        return find_read_graphs(send_request(site, "rdf-graph-store", params={"graph": name}))

    queries = partial(query, "default-graph-uri", READ_DEFAULT), partial(query, "named-graph-uri", READ_NAMED)
    for entrance in (*queries, copy, subscribe, get_graph):
        assert_meanings(entrance, IRI_ONLY)


# --- zones and times --------------------------------------------------------------------------------------------------


def find_time(text):
    """Return the last xsd:dateTime in a text."""
    times = re.findall(r"\d{4}-\d\d-\d\dT\d\d:\d\d:[\d.]+(?:Z|[+-]\d\d:\d\d)", text)
    return datetime.fromisoformat(times[-1]) if times else REFUSED


def find_result_time(quads):
    return find_time(" ".join(quad.split(maxsplit=2)[2] for quad in quads if "resultTime>" in quad))


def measure_offset(local_noon):
    """Return the offset in minutes at which `local_noon` is noon."""
    return REFUSED if local_noon == REFUSED else (NOON - local_noon) / timedelta(minutes=1)


def convert_message(text, **settings):
    section = {
        "receive": True,
        "update": "INSERT DATA { <urn:s> <urn:at> ?at }",
        "types": {"at": "xsd:dateTime"},
        "bindings": {"at": "at"},
    }
    converter = check_settings(build_config(inputs={"a": section | settings})).sections[ConnectorsPart]["a"]
    (element,) = converter.convert(InputMessage("", json.dumps({"at": text}).encode(), None)).elements
    return REFUSED if element.update is None else find_time(element.update.sparql)


def test_zone_of_an_input():
    assert_meanings(lambda zone: measure_offset(convert_message("2026-07-01T12:00:00", zone=zone)), ZONES)


def test_zone_of_an_output():
    def format_noon(zone):
        template = TemplateParser("outputs.a", zone, ["at"]).parse("body", "${at|localtime}")
        text = template.fill(lambda each: each.read_text({"at": {"type": "literal", "value": NOON.isoformat()}}))
        return -measure_offset(datetime.fromisoformat(f"{text[:19]}Z"))

    assert_meanings(format_noon, ZONES)


def test_zone_of_a_history_request(site):
    def find_start_of_day(zone):
        response = get_history(site, "h", key=f"{EX}noon", every="1d", timezone=zone)
        if response.status_code == 400:
            return REFUSED
        start = find_time(response.text).astimezone(UTC)
        return (NOON - start - timedelta(hours=12)) / timedelta(minutes=1) % 1440

    assert_meanings(find_start_of_day, {zone: each if each == REFUSED else each % 1440 for zone, each in ZONES.items()})


@pytest.mark.slow
def test_zone_option_of_points(site):
    def print_noon(zone):
        time = find_time(
            run_command(site, "points", "h", f"--key={EX}noon", "--format=csv", "--local-times", f"--timezone={zone}")
        )
        return REFUSED if time == REFUSED else time.utcoffset() / timedelta(minutes=1)

    assert_meanings(print_noon, ZONES)


def test_zone_of_a_mapping(run_import):
    def read_noon(zone):
        (quads,) = run_import([("2026-07-01 12:00", "")], time_settings=f'zone = "{zone}"')
        return measure_offset(find_result_time(quads))

    assert_meanings(read_noon, IMPORT_ZONES)


def test_zone_column_of_a_mapping(run_import):
    rows = run_import([("2026-07-01 12:00", zone) for zone in IMPORT_ZONES], time_settings='zone = { column = "zone" }')
    assert dict(zip(IMPORT_ZONES, map(measure_offset, map(find_result_time, rows)), strict=True)) == IMPORT_ZONES


def test_times_of_an_input():
    assert_meanings(convert_message, TIMES)


def test_times_of_a_history_request(site):
    def find_first_point(text):
        response = get_history(site, "h", key=f"{EX}s", from_=text)
        return REFUSED if response.status_code == 400 else find_time(str(parse_rows(response)[0]))

    assert_meanings(find_first_point, TIMES)


@pytest.mark.parametrize("words", ["archive query --from", "restore --at", "journal search --since"])
def test_times_of_options(words):
    *names, option = words.split()
    command = reduce(lambda group, name: group.get_command(Context(group), name), names, cli)
    (parameter,) = (each for each in command.params if option in each.opts)

    def convert(text):
        time = parameter.process_value(Context(command), text)
        return time if isinstance(time, datetime) else datetime.fromtimestamp(time / 1000, UTC)

    assert_meanings(convert, TIMES)


@pytest.mark.slow
def test_times_of_points(site):
    def find_first_point(text):
        output = run_command(site, "points", "h", f"--key={EX}s", "--format=csv", f"--from={text}")
        return REFUSED if output == REFUSED else find_time(output.splitlines()[1])

    assert_meanings(find_first_point, TIMES)


def test_times_of_an_import(run_import):
    rows = run_import([(text, "") for text in IMPORT_TIMES])
    assert dict(zip(IMPORT_TIMES, map(find_result_time, rows), strict=True)) == IMPORT_TIMES


def test_patterns_of_an_input():
    expected = {case: find_time(time) for case, time in PATTERNS.items()}
    assert_meanings(lambda case: convert_message(case[1], times=[case[0]], zone="UTC"), expected)


def test_patterns_of_an_import(run_import):
    def read_time(case):
        (quads,) = run_import([(case[1], "")], time_settings=f'formats = ["{case[0]}"]')
        return find_result_time(quads)

    assert_meanings(read_time, {case: find_time(time) for case, time in IMPORT_PATTERNS.items()})


# --- values and IDs ---------------------------------------------------------------------------------------------------

GAP = "gap"
GAPS = ("", " ", "-", "--", "?", "NaN", "NA", "n/a", "#N/A", "<NA>", "null", "None", "Unknown", "unavailable", None)
FAILED_NUMBERS = (
    *("41,5", "-0,5", "1,234.5", "1.234,5", "1 234", "1\xa0234,5", "1'234.5", "21.5 °C", "45%", "\u20135", "<0.5"),
    *(
        "\uff0d\uff12\uff11",
        "(21.5)",
        "21.5-",
        "#DIV/0!",
        "#VALUE!",
        "Err:502",
        "Infinity",
        "-inf",
        "ovf",
        [1],
        {"a": 1},
    ),
)
NUMBERS_AS_SENT = [(21.5, 21.5), (7, 7), ("21.5", 21.5), (" 21.5\t", 21.5), ("\u22125", -5), ("+1e3", 1000), ("007", 7)]
TEXTS = ("heat", "1.2.3", "192.168.100.200", "255,128,100", "1_single", "12:30", "2026-05-04", "#fff")
NO_NUMBERS = [*((text, GAP) for text in GAPS), *((text, REFUSED) for text in FAILED_NUMBERS)]

# The settings of an input's quantity, those of a mapping's observation, and values with their meanings.
VALUE_CASES = {
    "any value": (
        "",
        'datatype = "mixed"',
        [
            *NUMBERS_AS_SENT,
            *NO_NUMBERS,
            *((text, text) for text in TEXTS),
            *((True, True), ("False", False), (" true ", True), ("\xa0heat ", "heat")),
        ],
    ),
    "a number": (
        'unit = "kWh"',
        'suffix = "kWh"',
        [*NUMBERS_AS_SENT, *NO_NUMBERS, ("2 kWh", 2), ("none", GAP), ("heat", REFUSED), (True, REFUSED)],
    ),
    "a factor": (
        "factor = 0.001",
        "factor = 0.001",
        [(815051, 815.051), ("-1.1", -0.0011), (0, 0), ("1e-6", 1e-9), (1000, 1), ("heat", REFUSED), *NO_NUMBERS],
    ),
    "an offset": ("offset = -273.15", "offset = -273.15", [(293.25, 20.1), (273.15, 0), ("0", -273.15), (373.15, 100)]),
    "fractions": (
        'factor = "5/9", offset = "-160/9"',
        'factor = "5/9", offset = "-160/9"',
        [(68, 20), (32, 0), (-40, -40), ("70", 21.111111111), (0, -17.777777778), ("68,5", REFUSED)],
    ),
    "states": (
        'on = ["heat", "Öffnen", 1], off = ["idle", "none", 0]',
        'on = ["heat", "Öffnen", 1], off = ["idle", "none", 0]',
        [
            *((value, True) for value in ("heat", " HEAT\xa0", "öFFNEN", 1, 1.0, "1", True, "True")),
            *((value, False) for value in ("idle", "none", 0, False)),
            *((value, REFUSED) for value in ("cool", "heating", 2, [1])),
            *((value, GAP) for value in ("unavailable", "", None)),
        ],
    ),
    "inverted booleans": (
        "on = false, off = true",
        "on = false, off = true",
        [(False, True), ("false", True), (True, False), ("on", REFUSED)],
    ),
}

# An ID and its sensor, by default and with `trim_ids`.
IDS = [
    ("North Pier", "North%20Pier", "North%20Pier"),
    (" North Pier ", "%20North%20Pier%20", "North%20Pier"),
    ("\u3000A\xa0B\ufeff", "\u3000A\xa0B\ufeff", "A\xa0B"),
    ("a/b", "a%2Fb", "a%2Fb"),
    (7, "7", "7"),
    *((blank, REFUSED, REFUSED) for blank in ("", " ", "\xa0", None)),
]


def read_as_input(rows, quantity="", settings=""):
    """Return the sensor and the value that an input reads from each pair of an ID and a value, or why it reads none."""
    text = f'receive = true\nsensor = "id"\nvalues.v = {{ {quantity} }}\n{settings}'
    converter = check_settings(build_config(inputs={"a": tomllib.loads(text)})).sections[ConnectorsPart]["a"]
    results = []
    for id_, value in rows:
        (element,) = converter.convert(InputMessage("", json.dumps({"id": id_, "v": value}).encode(), NOON)).elements
        if element.update is None:
            results.append(GAP if element.values is None else REFUSED)
        else:
            result = element.values["value"]
            results.append((element.values["sensor"], float(result) if isinstance(result, Decimal) else result))
    return results


def read_as_import(engine, file, rows, observation="", settings=""):
    """Return the same as `read_as_input` for a file of the rows, in which each row's number is its time."""
    file.parent.mkdir(exist_ok=True)
    records = [{"id": id_, "v": value, "at": number} for number, (id_, value) in enumerate(rows)]
    with file.open("w", encoding="utf-8", newline="") as stream:
        if file.suffix == ".csv":
            writer = csv.DictWriter(stream, list(records[0]))
            writer.writeheader()
            writer.writerows(records)
        else:
            stream.writelines(f"{json.dumps(record)}\n" for record in records)
    mapping = file.with_suffix(".toml")
    mapping.write_text(
        f"""base = "{EX}"
        sensor = {{ column = "id" }}
        source.path = "{file.name}"
        time = {{ column = "at", formats = "epoch_s" }}
        observation = [{{ property = "v", value = "v"{observation and ", "}{observation} }}]
        {settings}""",
        encoding="utf-8",
    )
    out = file.parent / "out"
    engine(read_mapping(mapping), {}, str(out), MappingRunSettings(rejected_row_limit=RejectedRowLimit.parse("100%")))
    results = [GAP] * len(rows)
    for line in read_rejected_lines(out):
        results[line - (2 if file.suffix == ".csv" else 1)] = REFUSED
    quads = list(parse(b"".join(NQuadsPartFiles(str(out)).read_lines()), RdfFormat.N_QUADS))
    for subject in {quad.subject for quad in quads}:
        facts = {quad.predicate.value.rpartition("/")[2]: quad.object for quad in quads if quad.subject == subject}
        value = facts["hasSimpleResult"]
        convert = {"double": float, "boolean": json.loads, "string": str}[value.datatype.value.partition("#")[2]]
        number = int(datetime.fromisoformat(facts["resultTime"].value).timestamp())
        results[number] = (facts["madeBySensor"].value, convert(value.value))
    return results


def read_rejected_lines(out):
    files = (file for file in (out / "quarantine").rglob("part-*") if file.is_file())
    return [json.loads(line)["line"] for file in files for line in file.read_bytes().splitlines()]


def assert_values(read, cases):
    def tag(meaning):  # 1 and True are equal
        return meaning, isinstance(meaning, bool)

    results = read([("s", value) for value, _ in cases])
    meanings = [result if isinstance(result, str) else result[1] for result in results]
    assert [(value, tag(meaning)) for (value, _), meaning in zip(cases, meanings, strict=True)] == [
        (value, tag(meaning)) for value, meaning in cases
    ]


@pytest.mark.parametrize("name", VALUE_CASES)
def test_values_of_an_input(name):
    quantity, _, cases = VALUE_CASES[name]
    assert_values(partial(read_as_input, quantity=quantity), cases)


@pytest.mark.parametrize("suffix", ["jsonl", "csv"])
@pytest.mark.parametrize("name", VALUE_CASES)
def test_values_of_an_import(engine, tmp_path, name, suffix):
    _, observation, cases = VALUE_CASES[name]
    cases = [case for case in cases if suffix == "jsonl" or not isinstance(case[0], list | dict)]
    assert_values(partial(read_as_import, engine, tmp_path / f"rows.{suffix}", observation=observation), cases)


def test_values_that_an_input_and_an_import_read_differently(engine, tmp_path):
    cases = [("none", "none", GAP), ("INF", REFUSED, float("inf")), ("\xa07", 7, REFUSED)]
    assert_values(read_as_input, [case[:2] for case in cases])
    mixed = partial(read_as_import, engine, tmp_path / "a" / "rows.jsonl", observation='datatype = "mixed"')
    assert_values(mixed, [case[::2] for case in cases])
    cases = [("0.1234567896", 1.234567896, 1.2345679), ("1e17", 1e18, REFUSED)]
    assert_values(partial(read_as_input, quantity="factor = 10"), [case[:2] for case in cases])
    scaled = partial(read_as_import, engine, tmp_path / "b" / "rows.jsonl", observation="factor = 10")
    assert_values(scaled, [case[::2] for case in cases])


@pytest.mark.parametrize(("factor", "offset"), [("1/3600", "0"), ("-0.125", "40.5"), ("5/9", "-160/9"), ("1/2", "0")])
def test_conversions_equal_those_of_fractions(engine, tmp_path, factor, offset):
    random = Random(factor)
    numbers = [Decimal(random.randrange(-(10**12), 10**12)).scaleb(-random.randrange(10)) for _ in range(200)]

    def convert(number):
        exact = (Fraction(number) * Fraction(factor) + Fraction(offset)) * 10**9
        return (1 if exact > 0 else -1) * int(abs(exact) + Fraction(1, 2)) / 10**9

    cases = [(f"{number:f}", convert(number)) for number in numbers]
    settings = f'factor = "{factor}", offset = "{offset}"'
    assert_values(partial(read_as_input, quantity=settings), cases)
    assert_values(partial(read_as_import, engine, tmp_path / "rows.csv", observation=settings), cases)


@pytest.mark.parametrize("trims", [False, True])
def test_ids_of_an_input_and_an_import(engine, tmp_path, trims):
    settings = "trim_ids = true" if trims else ""
    rows = [(id_, 1) for id_, *_ in IDS]
    expected = [REFUSED if case[1] == REFUSED else (f"{EX}sensor/{case[1 + trims]}", 1) for case in IDS]
    assert read_as_input(rows, settings=settings) == expected
    assert read_as_import(engine, tmp_path / "a" / "rows.jsonl", rows, settings=settings) == expected
    if not trims:
        expected[1] = (f"{EX}sensor/North%20Pier", 1)  # a cell of CSV loses its spaces
    assert read_as_import(engine, tmp_path / "b" / "rows.csv", rows, settings=settings) == expected
