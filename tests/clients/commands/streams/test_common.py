import pytest
from support.fake_stream import FakeStream

from triplewire.broker.wire.event_reader import EventReader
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


@pytest.mark.parametrize(
    "arguments",
    [
        ["publish"],
        ["publish", "http://localhost"],
        ["publish", "--source", "s", "URL"],
        ["publish", "--lines", "URL"],
        ["publish", "--syntax", "turtle", "--source", "s", "URL"],
        ["publish", "URL", "/nowhere"],
        ["consume"],
        ["consume", "localhost"],
        ["consume", "--filter", "source", "--filter", "size=3", "URL"],
        ["consume", "--filter", "ask=SELECT", "URL"],
        ["consume", "--count", "0", "URL"],
        ["consume", "--format", "xml", "URL"],
        ["mirror", "URL"],
        ["mirror", "URL", "ws://localhost/events"],
    ],
)
def test_invalid_stream_options_are_usage_errors(stream, capsys, arguments):
    assert cli.run([stream.url if word == "URL" else word for word in arguments]) == 2
    assert stream.requests == []


def test_refusal_exits_with_1_and_unreachable_server_with_3(stream, capsys):
    stream.replies.append((404, {}, b"no such stream"))
    assert consume(stream) == 1
    assert "no such stream" in capsys.readouterr().err
    assert cli.run(["consume", "http://127.0.0.1:1/events"]) == 3
    assert cli.run(["mirror", "http://127.0.0.1:1/events", stream.url]) == 3


def test_consume_and_publish_commands_send_token_option_as_bearer_header(stream, tmp_path):
    stream.publish(item(1))
    assert consume(stream, "--token", "t", "--last-seen", "none", "--count", "1") == 0
    file = tmp_path / "empty"
    file.write_bytes(encode_event(item(2)))
    assert cli.run(["publish", "--token", "t", stream.url, str(file)]) == 0

    assert [headers["authorization"] for *_, headers in stream.requests] == ["Bearer t", "Bearer t"]


def test_consume_prints_the_format_that_publish_reads(stream, tmp_path, capsysbinary):
    stream.publish(item(1), item(2))
    assert consume(stream, "--last-seen", "none", "--count", "2") == 0
    wire = capsysbinary.readouterr().out

    assert EventReader().feed(wire) == [item(1), item(2)]
