import dataclasses

from triplewire.clients import ClientSettings
from triplewire.clients.streams import StreamSettings


def test_stream_settings_extend_client_settings_with_same_defaults():
    ours, theirs = dataclasses.asdict(StreamSettings()), dataclasses.asdict(ClientSettings())

    assert theirs.items() < ours.items()


def test_idle_timeout_exceeds_ten_minute_heartbeat_interval():
    assert StreamSettings().silence_s > 600
