import json
import signal

import pytest
from support.cli_running import run_cli_process
from support.fake_stream import FakeStream
from support.fake_tracker import FakeTracker

from triplewire.broker.wire.gap_markers import ANY_PUBLISHER_CHAIN_ID, MissingEvents, create_gap_marker
from triplewire.broker.wire.items import Item, encode_event
from triplewire.clients import cli


@pytest.fixture
def stream():
    with FakeStream() as server:
        yield server


def item(number, **fields):
    return Item(f"e{number}", "s", "text/plain", f"body {number}".encode(), **fields)


def consume(stream, *arguments):
    return cli.run(["consume", *arguments, stream.url])


def test_events_are_printed_as_they_arrive(stream):
    with run_cli_process("consume", stream.url) as process:
        stream.until(lambda: stream.followers)
        for number in range(3):
            stream.publish(item(number))
            wire = encode_event(item(number))
            assert process.stdout.read(len(wire)) == wire

    assert (process.returncode, process.errors) == (0, "")


def test_lost_connection_is_reported_and_reopened(stream):
    with run_cli_process("consume", "--format", "bodies", stream.url) as process:
        stream.until(lambda: stream.followers)
        stream.publish(item(1))
        assert process.stdout.readline() == b"body 1\n"
        stream.end()
        assert process.stderr.readline() == b"triplewire: the stream has ended; connecting again\n"
        stream.publish(item(2))
        assert process.stdout.readline() == b"body 2\n"
        process.send_signal(signal.SIGTERM)
        assert process.wait(30) == 0


@pytest.mark.parametrize(
    ("form", "printed"),
    [
        ("items", encode_event(item(1)).decode()),
        ("bodies", "body 1\n"),
        ("ldjson", None),
    ],
)
def test_format_option_prints_whole_events_only_bodies_or_line_delimited_json(stream, capsysbinary, form, printed):
    stream.publish(item(1), item(2))

    assert consume(stream, "--last-seen", "none", "--count", "1", "--format", form) == 0
    out = capsysbinary.readouterr().out.decode()
    if printed is None:
        assert json.loads(out)["Event-Id"] == "e1"
        assert out.endswith("\r\n")
    else:
        assert out == printed


def test_state_file_resumes_after_the_last_printed_event(stream, tmp_path, capsysbinary):
    stream.publish(*map(item, range(1, 6)))
    state = str(tmp_path / "seen")

    for expected in (b"body 1\nbody 2\n", b"body 3\nbody 4\n"):
        arguments = ["--state", state, "--last-seen", "none", "--count", "2", "--format", "bodies"]
        assert consume(stream, *arguments) == 0
        assert capsysbinary.readouterr().out == expected


@pytest.mark.parametrize("here", [True, False])
def test_filters_are_sent_to_the_server_or_applied_locally_with_filter_here_option(stream, capsysbinary, here):
    stream.publish(item(1), item(2, event_type="é T"))

    arguments = ["--filter", "event-type=é T", "--filter", "source=s", *(["--filter-here"] if here else [])]
    assert consume(stream, *arguments, "--last-seen", "none", "--count", "1", "--format", "bodies") == 0
    assert capsysbinary.readouterr().out == b"body 2\n"
    asked = "" if here else "event-type=%C3%A9+T&source=s&"
    assert stream.requests[0][1].replace("%20", "+") == f"/events/compressed?{asked}last-seen=none"


def test_possibly_missed_events_are_reported_with_the_surrounding_event_ids(stream, tmp_path, capsysbinary):
    (tmp_path / "seen").write_text('{"last_seen": "e2", "before": "e1"}')
    stream.publish(item(7))

    assert consume(stream, "--state", str(tmp_path / "seen"), "--count", "1") == 0
    assert capsysbinary.readouterr().err == b"triplewire: events may be missing between e2 and e7\n"


def test_notices_of_lost_events_go_to_stderr_and_are_not_printed_as_events(stream, capsysbinary):
    lost = (
        MissingEvents("00ff", "client\x1b", 7, 9),
        MissingEvents("00ff", "", 12, 12),
        MissingEvents(ANY_PUBLISHER_CHAIN_ID, "", 3600, 7200),
    )
    for missing in lost:
        stream.publish(create_gap_marker(missing, "s"))
    stream.publish(item(1))

    assert consume(stream, "--last-seen", "none", "--count", "1", "--format", "bodies") == 0
    out, errors = capsysbinary.readouterr()
    assert out == b"body 1\n"
    assert errors.decode().splitlines() == [
        "triplewire: 3 events are missing: 7 to 9 of the chain 00ff of client\\u001B",
        "triplewire: 1 event is missing: 12 of the chain 00ff",
        "triplewire: events may be missing from those published between"
        " 1970-01-01T01:00:00+00:00 and 1970-01-01T02:00:00+00:00",
    ]


def test_consume_finds_the_stream_through_second_discovery_server_if_first_is_down(stream, capsysbinary):
    stream.publish(item(1), item(2))
    arguments = ["--last-seen", "none", "--count", "2", "--format", "bodies", "--region", "eu"]
    with FakeTracker() as dead, FakeTracker({"r1": stream.url.removesuffix("/events")}) as tracker:
        dead.close()
        assert consume(stream, *arguments, "--filter", "source=s", dead.url, tracker.url) == 0
        assert tracker.asked == [{"source": "s", "last-seen": "none", "region": "eu"}]
    assert capsysbinary.readouterr().out == b"body 1\nbody 2\n"
    assert stream.requests[0][1] == "/events/compressed?source=s&last-seen=none"


def test_invalid_url_among_several_is_a_usage_error(stream, capsys):
    assert consume(stream, "nonsense") == 2
    assert "URL" in capsys.readouterr().err


def test_control_characters_are_escaped_on_a_terminal(stream, capsys, monkeypatch):
    monkeypatch.setattr("triplewire.clients.commands.streams.consume.is_terminal", lambda: True)
    stream.publish(Item("e1", "s", "text/plain", b"a\x1b[2Jb\r\nc"))

    assert consume(stream, "--last-seen", "none", "--count", "1", "--format", "bodies") == 0
    assert capsys.readouterr().out == "a\\u001B[2Jb\nc\n\n"
