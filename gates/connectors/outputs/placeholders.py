"""The placeholders of a webhook's templates, which its body, URL and headers have in common.

A placeholder is `$name`, `${name}` or `${name|filter}`, and `$$` is a dollar sign. A filter changes the value. Escaping
comes afterwards, and is left to the template that knows the value's place.
"""

from __future__ import annotations

import contextlib
import re
from collections.abc import Callable, Collection, Mapping
from typing import Any, NamedTuple
from urllib.parse import unquote

from triplewire.broker.errors import ConfigError, InvalidSetting
from triplewire.broker.values.times import parse_xsd_datetime
from triplewire.broker.values.zones import parse_zone
from triplewire.gates.connectors.events import list_placeholder_names, term_text

SparqlJsonTerm = Mapping[str, Any]  # as in SPARQL Results JSON
SparqlJsonRow = Mapping[str, SparqlJsonTerm]
TermFilter = Callable[[SparqlJsonTerm], SparqlJsonTerm]

# SPARQL variables are not limited to ASCII.
_DOLLAR_PATTERN = re.compile(
    r"\$(?:(?P<escaped>\$)|(?P<named>[^\W\d]\w*)|\{(?P<braced>\w+)(?: *\| *(?P<filter>\w+))?\}|)"
)
_DATETIME_PATTERN = re.compile(r"[0-9]{4}-[0-9]{2}-[0-9]{2}T[0-9]{2}:[0-9]{2}:[0-9]{2}.{0,40}")


class Placeholder(NamedTuple):
    """A placeholder in a template, with the literal text between the previous placeholder and this one."""

    preceding_text: str
    variable: str
    filter: TermFilter | None

    def read_term(self, row: SparqlJsonRow) -> SparqlJsonTerm | None:
        """Return the variable's filtered value in `row`, or None if the variable is unbound."""
        term = row.get(self.variable)
        return term if term is None or self.filter is None else self.filter(term)

    def read_text(self, row: SparqlJsonRow) -> str:
        """Return the variable's filtered value in `row` as text, which is empty if the variable is unbound."""
        term = self.read_term(row)
        return "" if term is None else term_text(term)


class Template(NamedTuple):
    """A parsed template: its placeholders, and the literal text after the last one."""

    placeholders: tuple[Placeholder, ...]
    trailing_text: str

    @property
    def variables(self) -> list[str]:
        """The variables of the placeholders."""
        return [placeholder.variable for placeholder in self.placeholders]

    def fill(self, write_value: Callable[[Placeholder], str]) -> str:
        """Return the template's text, with the result of `write_value` in place of each placeholder."""
        return "".join(each.preceding_text + write_value(each) for each in self.placeholders) + self.trailing_text


class TemplateParser:
    """A parser for the templates of one output. `warnings` collects what may be a mistake in them."""

    def __init__(self, path: str, zone: str = "", query_variables: Collection[str] = ()) -> None:
        """Create the filters.

        Args:
            path: The name of the output's settings, for error messages.
            zone: The time zone of the filter `localtime`. An empty string stands for the system's zone.
            query_variables: All variables in the output's query, whether it selects them or not.

        Raises:
            ConfigError: If the time zone is unknown.
        """
        try:
            self._zone = parse_zone(zone) if zone else None
        except ValueError as error:
            raise InvalidSetting(f"{path}.zone", str(error)) from error
        self.warnings: list[str] = []
        self._query_variables = query_variables
        self._filters: dict[str, TermFilter] = {"localname": _extract_local_name, "localtime": self._format_local_time}

    def parse(self, path: str, text: str, start: int = 0) -> Template:
        """Parse `text` from the offset `start`. `path` is the setting's name, for error messages.

        Raises:
            ConfigError: If a dollar sign starts no placeholder, or a filter is unknown.
        """
        placeholders = []
        literal = ""
        position = start
        for match in _DOLLAR_PATTERN.finditer(text, start):
            literal += text[position : match.start()]
            position = match.end()
            if match["escaped"]:
                literal += "$"
                continue
            variable, filter_name = match["named"] or match["braced"], match["filter"] or ""
            if variable is None:
                raise ConfigError(f"{path}: the $ at character {position} starts no variable; write $$ for a $")
            if filter_name and filter_name not in self._filters:
                raise ConfigError(f"{path}: the filter in {match[0]} must be {' or '.join(self._filters)}")
            placeholders.append(Placeholder(literal, variable, self._filters.get(filter_name)))
            literal = ""
        return Template(tuple(placeholders), literal + text[position:])

    def has_placeholder(self, text: str) -> bool:
        """Check whether `text` has a placeholder in braces, or a dollar sign before a variable of the query.

        Only then is a URL or header a template, because tokens and parameters such as `$filter` have dollar signs too.
        """
        return any(match["braced"] for match in _DOLLAR_PATTERN.finditer(text)) or any(
            name in self._query_variables for name in list_placeholder_names(text)
        )

    def find_unknown_name(self, text: str, start: int = 0) -> int | None:
        """Return the position, counted from 1, of the first `$name` that is not a variable of the query, or None."""
        for match in _DOLLAR_PATTERN.finditer(text, start):
            if match["named"] and match["named"] not in self._query_variables:
                return match.start() + 1
        return None

    def _format_local_time(self, term: SparqlJsonTerm) -> SparqlJsonTerm:
        """Format a date and time to the second, in the output's zone if it has an offset. Leave other terms alone."""
        if term["type"] == "literal" and _DATETIME_PATTERN.fullmatch(term["value"]):
            with contextlib.suppress(ValueError, OverflowError, OSError):
                time = parse_xsd_datetime(term["value"], None)
                if time.tzinfo is not None:
                    time = time.astimezone(self._zone)
                wall_time = time.replace(tzinfo=None).isoformat(" ", "seconds")
                return {"type": "literal", "value": f"{wall_time} {time.tzname() or ''}".rstrip()}
        return term


def _extract_local_name(term: SparqlJsonTerm) -> SparqlJsonTerm:
    """Return the percent-decoded last part of an IRI. Leave other terms alone."""
    if term["type"] != "uri":
        return term
    iri = term["value"].rstrip("#/")
    separator_index = max(iri.rfind("#"), iri.rfind("/"))
    name = iri[(separator_index if separator_index >= 0 else iri.rfind(":")) + 1 :] or iri
    with contextlib.suppress(UnicodeDecodeError):
        name = unquote(name, errors="strict")
    return {"type": "literal", "value": name}
