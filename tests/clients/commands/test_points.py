"""Tests of `triplewire points`."""

import httpx
import pytest
from support.recorded_readings import GROUPS_QUERY, ODD_CODE
from support.running import free_port
from support.value_histories import EX

from triplewire.clients import cli
from triplewire.clients.commands import points as points_command

pytestmark = pytest.mark.usefixtures("small_pages")


@pytest.fixture
def run(recording, capsysbinary):
    """Run the command, and return its exit code, its output and its errors."""

    def run(*arguments, url=recording.leader):
        code = cli.run(["points", "--url", url, *arguments])
        return code, *(stream.decode() for stream in capsysbinary.readouterr())

    return run


@pytest.fixture
def terminal(monkeypatch):
    monkeypatch.setattr(points_command, "is_terminal", lambda: True)
    monkeypatch.setenv("COLUMNS", "120")


def read_last_column(output):
    return [line.split("\t")[-1] for line in output.splitlines()[1:]]


@pytest.mark.slow
@pytest.mark.parametrize("format_", ["json", "xml", "csv", "tsv"])
@pytest.mark.parametrize("parameters", [{}, {"key": "urn:nothing"}, {"every": "PT1H"}])
def test_pages_are_joined_into_the_document_that_the_broker_gives_in_one(recording, run, format_, parameters):
    whole = httpx.get(f"{recording.leader}/history/observations", params={"format": format_, **parameters})
    options = [f"--{name}={value}" for name, value in parameters.items()]

    code, output, warning = run("observations", "--format", format_, *options)
    assert (code, output) == (0, whole.content.decode())
    assert bool(warning) == ("urn:nothing" in parameters.values())


@pytest.mark.parametrize(
    ("arguments", "values"),
    [
        (["--from", "2020-03-30T22:00:00Z"], ["70.5", "71.5"]),
        (["--to", "2020-03-28T02:00:00", "--timezone", "Europe/Rome"], ["0.5"]),
        (["--last", "1"], ["71.5"]),
        (["--at", "now"], ["71.5"]),
    ],
)
def test_options_select_points(run, arguments, values):
    assert read_last_column(run("observations", "--key", f"{EX}a", *arguments)[1]) == values


def test_every_takes_short_durations(run):
    assert run("observations", "--every", "1.5h") == run("observations", "--every", "PT90M")


@pytest.mark.parametrize(
    ("keys", "values"),
    [([f"<{EX}b>"], {"30"}), (["code=1"], {"10", "30"}), ([f"s={EX}a", f'code="{ODD_CODE}"'], {"20"})],
)
def test_key_can_name_its_variable(run, keys, values):
    assert set(read_last_column(run("pairs", *[f"--key={key}" for key in keys])[1])) == values


def test_without_a_name_the_histories_are_listed(run):
    code, output, _ = run("--format", "csv")

    assert code == 0
    assert output.startswith("name,key,value,first,last,missing\r\n")
    assert "observations,s,v,2020-03-28T00:00:00Z,2021-01-01T00:00:00.000006Z,\r\n" in output


@pytest.mark.usefixtures("terminal")
def test_terminal_shows_tables(run):
    table = run("observations", "--key", f"{EX}a", "--last", "2")[1]

    assert " 2020-03-30T23:00:00Z " in table
    assert "2 rows" in table
    assert "0 rows" in run("observations", "--key", "urn:nothing")[1]
    assert "3 rows" in run()[1]


@pytest.mark.usefixtures("terminal")
def test_local_month_is_labeled_with_its_first_day(run):
    months = ("observations", "--every=P1M", "--aggregates=count", "--timezone=Europe/Rome")

    assert " 2020-03-01T00:00:00+01:00 " in run(*months)[1]
    assert ",2020-03-01T00:00:00+01:00," in run(*months, "--format=csv", "--local-times")[1]
    assert ",2020-02-29T23:00:00Z," in run(*months, "--format=csv")[1]
    assert run("observations", "--aggregates=count", "--timezone=Europe/Rome")[0] == 0


@pytest.mark.usefixtures("terminal")
def test_long_table_is_cut_off_with_a_hint(run, monkeypatch):
    monkeypatch.setattr(points_command, "_MAX_TABLE_ROWS", 72)
    table = run("observations")[1]

    assert "72 rows" in table
    assert "--format" in table
    assert "--format" not in run("observations", "--key", f"{EX}a")[1]


def test_missing_period_is_named_after_the_points_and_fails_the_command(recording, run):
    code, output, errors = run("values", url=recording.follower)

    assert (code, read_last_column(output)) == (1, ["2"])
    assert "../20" in errors


@pytest.mark.parametrize(
    ("arguments", "code", "hint"),
    [
        (["nothing"], 1, "observations"),
        (["a/b"], 2, "a/b"),
        (["--last", "1"], 2, "NAME"),
        (["pairs", "--every", "month"], 2, "--every"),
        (["pairs", "--from", "yesterday"], 1, "yesterday"),
        (["pairs", "--key", "<open"], 2, "--key"),
        (["pairs", "--key", "1", "--key", "s=a"], 2, "--key"),
    ],
)
def test_mistake_is_reported_without_output(run, arguments, code, hint):
    actual_code, output, errors = run(*arguments)

    assert (actual_code, output) == (code, "")
    assert hint in errors


def test_unreachable_broker_has_its_own_exit_code(run):
    assert run("pairs", url=f"http://127.0.0.1:{free_port()}")[0] == 3


def test_failure_of_a_later_page_fails_the_command(fake, run):
    headers = {"Content-Type": "text/tab-separated-values", "Triplewire-Next-Page": "2"}
    fake.replies.extend([(200, headers, b"?value\n1\n"), (410, {}, b"gone")])
    code, _, errors = run("values", "--format", "json", url=fake.http)

    assert code == 1
    assert "gone" in errors


def test_options_fill_and_combine_calendar_intervals(run):
    options = "--every=1w --align=calendar --to=2020-04-07 --aggregates=last --fill=previous --combine=sum --order=time"
    code, output, _ = run("observations", "--format=csv", "--keys", GROUPS_QUERY, *options.split())

    assert code == 0
    assert output.split()[-2:] == ["1,2020-04-06T00:00:00Z,1,71.5", "2,2020-04-06T00:00:00Z,2,143"]
