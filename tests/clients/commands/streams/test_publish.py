import pytest
from support.cli_running import run_cli_process
from support.fake_stream import FakeStream

from triplewire.broker.wire.items import Item, encode_event
from triplewire.clients import cli


@pytest.fixture
def stream():
    with FakeStream() as server:
        yield server


def item(number, **fields):
    return Item(f"e{number}", "s", "text/plain", f"body {number}".encode(), **fields)


@pytest.mark.parametrize("options", [[], ["--json"], ["--compressed"]])
def test_events_of_a_file_are_published_in_order(stream, tmp_path, capsys, options):
    file = tmp_path / "items"
    file.write_bytes(encode_event(item(1)) + encode_event(item(2)))

    assert cli.run(["publish", *options, stream.url, str(file)]) == 0
    assert list(stream.items) == [item(1), item(2)]
    assert capsys.readouterr().err == "2 events published\n"


def test_syntax_option_publishes_a_file_as_one_event(stream, tmp_path):
    file = tmp_path / "a.ttl"
    file.write_bytes(b"<a:b> <a:c> 1 .\n")

    arguments = ["--syntax", "text/turtle", "--source", "s", "--type", "T", "--application", "a"]
    assert cli.run(["publish", *arguments, stream.url, str(file)]) == 0
    (made,) = stream.items
    assert (made.body, made.syntax, made.source_id) == (b"<a:b> <a:c> 1 .\n", "text/turtle", "s")
    assert (made.event_type, made.application_id) == ("T", "a")
    assert made.timestamp


def test_lines_from_a_pipe_are_published_as_they_arrive(stream):
    with run_cli_process("publish", "--syntax", "text/plain", "--source", "s", "--lines", stream.url) as process:
        process.stdin.write(b"one\n")
        process.stdin.flush()
        stream.until(lambda: stream.items)
        process.stdin.write(b"two\nthree")
        process.stdin.close()
        process.stdin = None
        assert process.wait(30) == 0

    assert [each.body for each in stream.items] == [b"one", b"two", b"three"]
    assert process.errors == "3 events published\n"


def test_malformed_event_exits_with_1_and_reports_its_position_in_the_file(stream, tmp_path, capsys):
    file = tmp_path / "items"
    file.write_bytes(encode_event(item(1)) + b"\r\n")

    assert cli.run(["publish", stream.url, str(file)]) == 1
    assert "event 2" in capsys.readouterr().err
