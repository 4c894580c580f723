import stat

import pytest

from triplewire.broker.errors import ClientError
from triplewire.broker.wire.items import CONSUMED_EVENT_SIZE_LIMITS
from triplewire.clients.streams.last_seen import LastSeen, LastSeenPositionFile


def test_saved_position_round_trips(tmp_path):
    file = LastSeenPositionFile(tmp_path / "seen")

    assert file.read() is None
    relay = "http://r/s/stream"
    for seen in (
        LastSeen("é \t"),
        LastSeen("b", "a"),
        LastSeen("b", "a", relay),
        LastSeen("b", None, relay, 1.5),
    ):
        file.save(seen)
        assert file.read() == seen


def test_position_with_longest_ids_round_trips(tmp_path):
    """Otherwise one event with such an ID would stop a consumer for good."""
    seen = LastSeen(
        "é" * (CONSUMED_EVENT_SIZE_LIMITS.max_header_bytes // 2),
        "\U0001f600" * (CONSUMED_EVENT_SIZE_LIMITS.max_header_bytes // 4),
    )
    file = LastSeenPositionFile(tmp_path / "seen")
    file.save(seen)
    assert file.read() == seen


def test_state_file_is_private_and_leaves_no_temporary_file(tmp_path):
    file = LastSeenPositionFile(tmp_path / "seen")
    file.save(LastSeen("a"))

    assert stat.S_IMODE(file.path.stat().st_mode) == 0o600
    assert list(tmp_path.iterdir()) == [file.path]


def test_failed_save_keeps_old_state_file(tmp_path, monkeypatch):
    file = LastSeenPositionFile(tmp_path / "seen")
    file.save(LastSeen("a"))

    def failing(*_):
        raise OSError("disk full")

    monkeypatch.setattr("pathlib.Path.replace", failing)
    with pytest.raises(OSError, match="disk full"):
        file.save(LastSeen("b"))
    assert list(tmp_path.iterdir()) == [file.path]
    assert file.read() == LastSeen("a")


@pytest.mark.parametrize(
    "text",
    [
        "",
        "[]",
        "7",
        '{"last_seen": "a"}',
        '{"last_seen": 1, "before": null}',
        '{"last_seen": "a", "before": null, "relay": 7}',
        '{"last_seen": "a", "before": null, "at": "now"}',
        "\xff",
    ],
)
def test_invalid_state_file_is_rejected(tmp_path, text):
    """Overwriting it could destroy another program's file."""
    path = tmp_path / "seen"
    path.write_text(text)

    with pytest.raises(ClientError, match="state file"):
        LastSeenPositionFile(path).read()


def test_state_file_with_only_two_event_ids_is_read_and_saved_without_extra_fields(tmp_path):
    path = tmp_path / "seen"
    path.write_text('{"last_seen": "b", "before": "a"}\n')
    assert LastSeenPositionFile(path).read() == LastSeen("b", "a")
    LastSeenPositionFile(path).save(LastSeen("b", "a"))
    assert path.read_text() == '{"last_seen": "b", "before": "a"}\n'
