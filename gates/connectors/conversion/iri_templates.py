"""Templates such as `"sensor:{}"` in the setting `types`, with which an input turns an ID in a message into an IRI."""

from __future__ import annotations

from collections.abc import Mapping
from typing import NamedTuple

from pyoxigraph import NamedNode

from triplewire.broker.values.ids import format_id
from triplewire.broker.values.iri_encoding import encode_iri_component
from triplewire.jsap.terms import expand_iri

from .type_names import strip_optional_markers

_PLACEHOLDER = "{}"


class IriTemplate(NamedTuple):
    """The text of an IRI before and after an ID."""

    start: str
    end: str

    def fill(self, value: object) -> str | None:
        """Return the IRI for an ID, or None if the ID is missing or blank.

        Raises:
            ValueError: The ID is neither a string nor a whole number.
        """
        text = format_id(value)
        return None if text is None else self.start + encode_iri_component(text) + self.end


def is_iri_template(type_name: str) -> bool:
    """Return whether an entry of the setting `types` is meant as a template, even if it is an invalid one."""
    return "{" in type_name


def parse_iri_template(text: str, namespaces: Mapping[str, str]) -> IriTemplate:
    """Parse a template that starts with a declared prefix or a scheme. Raise `ValueError` if it is invalid."""
    if text.count(_PLACEHOLDER) != 1:
        raise ValueError(
            f'{text!r} needs exactly one {_PLACEHOLDER} for the ID, as in "http://example.org/sensor/{{}}"'
        )
    start, _, end = text.partition(_PLACEHOLDER)
    prefix, colon, rest = start.partition(":")
    if not colon or not (prefix in namespaces or prefix == "urn" or rest.startswith("//")):
        raise ValueError(f"{text!r} must start with a full IRI, or with a prefix that sparql.prefixes declares")
    template = IriTemplate(expand_iri(start, namespaces), end)
    try:
        NamedNode(f"{template.start}id{template.end}")
    except ValueError as error:
        raise ValueError(f"{text!r} does not give a valid IRI: {error}") from error
    return template


def parse_iri_templates(types: Mapping[str, str], namespaces: Mapping[str, str]) -> dict[str, IriTemplate]:
    """Return the template of each variable that has one in the setting `types`."""
    types = strip_optional_markers(types)
    return {name: parse_iri_template(text, namespaces) for name, text in types.items() if is_iri_template(text)}
