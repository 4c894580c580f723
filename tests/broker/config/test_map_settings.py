"""The settings of the background of maps."""

from __future__ import annotations

import pytest

from triplewire.broker.config import load
from triplewire.broker.errors import ConfigError

TILE_URL = "https://tiles.example.org/{z}/{x}/{y}.png"


@pytest.mark.parametrize(
    "url",
    [
        "tiles.example.org/{z}/{x}/{y}.png",
        "https://tiles.example.org/{z}/{x}.png",
        "https://{s}.example.org/{z}/{x}/{y}.png",
        "https://*.example.org/{z}/{x}/{y}.png",
        "https://tiles.example.org/{z}/{x}/{y}.png?key={key}",
        "https://user:secret@tiles.example.org/{z}/{x}/{y}.png",
        "https://tiles.example.org; script-src */{z}/{x}/{y}.png",
        "http://[::1]/{z}/{x}/{y}.png",
    ],
)
def test_tile_url_that_browsers_could_not_use_is_refused(url):
    with pytest.raises(ConfigError, match=r"map\.tile_url"):
        load(environment={}, overrides=[f"map.tile_url={url}"])


@pytest.mark.parametrize(
    ("overrides", "name"),
    [
        ([f"map.dark_tile_url={TILE_URL}"], "map.tile_url"),
        (["map.attribution_url=https://example.org/"], "map.attribution"),
        (["map.attribution=Tiles", "map.attribution_url=javascript:0"], "map.attribution_url"),
        (["map.max_zoom=25"], "map.max_zoom"),
    ],
)
def test_incomplete_or_invalid_settings_are_refused(overrides, name):
    with pytest.raises(ConfigError, match=name):
        load(environment={}, overrides=overrides)


def test_origins_have_no_path_or_key():
    overrides = [f"map.tile_url={TILE_URL}?key=1", "map.dark_tile_url=http://127.0.0.1:81/{z}/{x}/{-y}{r}.png"]
    assert load(environment={}, overrides=overrides).map.list_tile_origins() == [
        "http://127.0.0.1:81",
        "https://tiles.example.org",
    ]
    assert load(environment={}, overrides=[]).map.list_tile_origins() == []
