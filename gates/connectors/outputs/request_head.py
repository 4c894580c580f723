"""Templates for the URL and the headers of a webhook request, which are filled with the values of one row.

Whoever can write to the dataset chooses the values. So a value must not reach another host, leave its segment of the
path, or add a parameter or a header. The URL and the headers can contain secrets, so no message quotes them.
"""

from __future__ import annotations

import re
import string
from urllib.parse import quote, unquote

import httpx

from triplewire.broker.errors import ConfigError

from .placeholders import SparqlJsonRow, Template, TemplateParser

# Servers should accept a URL of this length (RFC 9110, 4.1), and many have the same limit for a header.
_MAX_FILLED_CHARACTERS = 8000
_ORIGIN_PATTERN = re.compile(r"https?://(?P<user>[^/?#]*@)?(?P<host>[^/?#]*)")
_UNESCAPED_HEADER_CHARACTERS = " " + "".join(character for character in string.punctuation if character not in '"%\\')
_PLACEHOLDER_MARKER = " "  # the settings allow no white space in a URL


class UnusableValueError(ValueError):
    """A row has a value that cannot be put into the URL or a header."""


class UrlTemplate:
    """A webhook's URL, which can have placeholders in its path and query. `variables` has their names."""

    def __init__(self, path: str, url: str, parser: TemplateParser) -> None:
        """Compile `url`. `path` is the setting's name, for error messages.

        Raises:
            ConfigError: If the URL or a placeholder is malformed, or a placeholder is outside the path and the query.
        """
        origin = _ORIGIN_PATTERN.match(url)
        assert origin is not None
        address, _, fragment = url.partition("#")
        # A dollar sign in a password is only a character.
        if "$" in origin["host"] or re.search(r"\$\{.+\}", origin["user"] or "") or parser.has_placeholder(fragment):
            raise ConfigError(f"{path} can have placeholders only in its path and query")
        self._origin = origin[0]
        self._target = _parse_if_template(path, address, parser, origin.end())
        self.variables = self._target.variables
        marked_target = self._target.fill(lambda _: _PLACEHOLDER_MARKER)
        self._filled_segment_indexes = [
            index for index, segment in enumerate(_split_path(marked_target)) if _PLACEHOLDER_MARKER in segment
        ]
        try:
            self.host = httpx.URL(self._origin + marked_target).host
        except (httpx.InvalidURL, UnicodeError):
            raise ConfigError(f"{path} is not a valid webhook URL") from None  # the cause can quote a password

    def render(self, row: SparqlJsonRow) -> httpx.URL:
        """Fill the URL with the percent-encoded values of a query result row.

        Raises:
            UnusableValueError: If the URL would be too long, or would leave the configured path.
        """
        target = self._target.fill(lambda placeholder: quote(placeholder.read_text(row), safe=""))
        if self.variables and len(target) > _MAX_FILLED_CHARACTERS:
            raise UnusableValueError(f"the URL would have more than {_MAX_FILLED_CHARACTERS:,} characters")
        segments = _split_path(target)
        if any(_leaves_its_place(segments[index]) for index in self._filled_segment_indexes):
            raise UnusableValueError("a value would make a segment of the URL's path empty, '.' or '..'")
        return httpx.URL(self._origin + target)


class HeaderTemplate:
    """The value of a webhook's header, which can have placeholders. `variables` has their names."""

    def __init__(self, path: str, name: str, value: str, parser: TemplateParser) -> None:
        """Compile the `value` of the header `name`. `path` is the setting's name, for error messages.

        Raises:
            ConfigError: If a placeholder is malformed, or would choose the host.
        """
        self._name = name
        self._value = _parse_if_template(path, value, parser)
        self.variables = self._value.variables
        if self.variables and name.lower() == "host":
            raise ConfigError(f"{path} cannot have placeholders, because a value must not choose the host")

    def render(self, row: SparqlJsonRow) -> str:
        """Fill the header with the values of a query result row, percent-encoding what a header cannot hold as text.

        Raises:
            UnusableValueError: If the header would be too long.
        """
        value = self._value.fill(lambda placeholder: quote(placeholder.read_text(row), _UNESCAPED_HEADER_CHARACTERS))
        if self.variables and len(value) > _MAX_FILLED_CHARACTERS:
            raise UnusableValueError(
                f"the header {self._name} would have more than {_MAX_FILLED_CHARACTERS:,} characters"
            )
        return value.strip()  # RFC 9110, 5.5


def _parse_if_template(path: str, text: str, parser: TemplateParser, start: int = 0) -> Template:
    """Parse `text` from the offset `start` if it has a placeholder, and take it literally otherwise."""
    position = parser.find_unknown_name(text, start)
    problem = f"{path}: the $ at character {position} starts no variable of the query"
    if parser.has_placeholder(text[start:]):
        if position is not None:
            raise ConfigError(f"{problem}; write $$ for a $")
        return parser.parse(path, text, start)
    if position is not None:
        parser.warnings.append(f"{problem}, so it is sent as it is")
    return Template((), text[start:])


def _split_path(target: str) -> list[str]:
    return target.partition("?")[0].split("/")


def _leaves_its_place(segment: str) -> bool:
    """Check whether a path with this segment could mean its parent, or a resource outside that parent.

    Escaping is not enough: some servers decode `%2F` or `%5C`, or drop `;parameters`, before they resolve dots.
    """
    parts = {part.partition(";")[0] for part in re.split(r"[/\\]", unquote(segment))}
    return ".." in parts or parts <= {"", "."}
