"""The settings of the background of maps in the web interface."""

import re
from dataclasses import dataclass
from typing import Annotated

from triplewire.broker.errors import ConfigError

from .schema import HttpUrl, SettingConstraint, between

# The origin goes into the Content-Security-Policy, which cannot hold an IPv6 address (CSP Level 3, 2.3.1).
_TILE_URL_PATTERN = re.compile(
    r"(?P<origin>https?://[A-Za-z0-9-]+(?:\.[A-Za-z0-9-]+)*(?::[0-9]{1,5})?)/(?:[^\s{}#]|\{(?:[zxyr]|-y)\})*"
)


def _is_tile_url(url: str) -> bool:
    return bool(_TILE_URL_PATTERN.fullmatch(url)) and all(name in url for name in ("{z}", "{x}", "y}"))


TileUrl = Annotated[
    str,
    SettingConstraint(
        "be a URL such as https://tiles.example.org/{z}/{x}/{y}.png, with one host name or IPv4 address, no user "
        "name, and no placeholders other than {z}, {x}, {y} or {-y}, and {r}",
        lambda url: not url or _is_tile_url(url),
    ),
]


@dataclass(frozen=True, slots=True, kw_only=True)
class MapConfig:
    """Settings of the tile server behind maps. Without `tile_url`, the web interface contacts no other server."""

    tile_url: TileUrl = ""
    dark_tile_url: TileUrl = ""
    attribution: str = ""
    attribution_url: HttpUrl = ""
    max_zoom: Annotated[int, between(0, 24)] = 19

    def list_tile_origins(self) -> list[str]:
        """Return the origins from which browsers load tiles."""
        matches = map(_TILE_URL_PATTERN.fullmatch, (self.tile_url, self.dark_tile_url))
        return sorted({match["origin"] for match in matches if match})


def check_map(config: MapConfig) -> None:
    """Raise `ConfigError` if a setting would have no effect without another."""
    if config.dark_tile_url and not config.tile_url:
        raise ConfigError("map.dark_tile_url needs map.tile_url, for the light theme")
    if config.attribution_url and not config.attribution:
        raise ConfigError("map.attribution_url needs map.attribution, the text of the link")
