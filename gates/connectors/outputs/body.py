"""Templates for the body of a webhook request, which is filled with the values of one row.

Values are escaped for the content type, so that no value can alter the structure of the body.
"""

from __future__ import annotations

import codecs
import html
import json
import re
from collections.abc import Callable
from decimal import Decimal
from email.message import Message
from urllib.parse import quote_plus

from triplewire.broker.config.connectors import OutputConfig
from triplewire.broker.errors import ConfigError
from triplewire.broker.values.namespaces import XSD
from triplewire.broker.values.xsd import INTEGER_DATATYPES
from triplewire.gates.connectors.events import term_text

from .placeholders import SparqlJsonRow, SparqlJsonTerm, TemplateParser

TermEncoder = Callable[[SparqlJsonTerm | None], str]

_NUMERIC_XSD_DATATYPES = INTEGER_DATATYPES | {XSD + "decimal", XSD + "double", XSD + "float"}
_NUMBER_PATTERN = re.compile(r"[+-]?([0-9]+\.?[0-9]*|\.[0-9]+)([eE][+-]?[0-9]{1,4})?")
_XML_FORBIDDEN_CHARACTERS = re.compile("[\x00-\x08\x0b\x0c\x0e-\x1f\ufffe\uffff]")
_JSON_ESCAPE = re.compile(r"\\.")
_NON_ASCII_CHARACTERS = re.compile(r"[^\x00-\x7f]+")
_MARKUP_MEDIA_TYPE_SUFFIXES = ("/xml", "+xml", "/html")


class WebhookBodyTemplate:
    """A compiled template for the body of a webhook request. `variables` has the names of its placeholders."""

    def __init__(self, path: str, text: str, config: OutputConfig, parser: TemplateParser) -> None:
        """Compile `text` for the output's `content_type` and `escape`. `path` is the setting's name, for errors.

        Raises:
            ConfigError: If the template is malformed, or values cannot be escaped for the content type.
        """
        self._template = parser.parse(path, text)
        self.variables = self._template.variables
        self._escapes_for_slack = config.escape == "slack"
        self._charset = _read_charset(path, config.content_type)
        media_type = config.content_type.partition(";")[0].strip().lower()
        self._is_json = media_type.endswith(("/json", "+json"))
        self._charset_errors = "xmlcharrefreplace" if media_type.endswith(_MARKUP_MEDIA_TYPE_SUFFIXES) else "replace"
        if self._is_json:
            self._encoders = self._choose_json_encoders(path)
            try:
                json.loads(self._fill({}))
            except ValueError as error:
                raise ConfigError(f"{path} must be valid JSON for this content_type: {error}") from error
        else:
            self._encoders = [_choose_encoder_for_media_type(path, media_type, self._charset)] * len(self.variables)

    def render(self, row: SparqlJsonRow) -> bytes:
        """Fill the template with the values of a query result row. An unbound variable is empty, or `null` in JSON."""
        text = self._fill(row)
        if self._is_json and self._charset != "utf-8":  # in valid JSON, these characters are inside strings
            text = _NON_ASCII_CHARACTERS.sub(lambda match: json.dumps(match[0])[1:-1], text)
        return text.encode(self._charset, self._charset_errors)

    def _fill(self, row: SparqlJsonRow) -> str:
        parts = []
        for placeholder, encode in zip(self._template.placeholders, self._encoders, strict=True):
            term = placeholder.read_term(row)
            if term is not None and self._escapes_for_slack:  # Slack decodes only &amp;, &lt; and &gt;
                term = {**term, "value": html.escape(term_text(term), quote=False)}
            parts += [placeholder.preceding_text, encode(term)]
        return "".join(parts) + self._template.trailing_text

    def _choose_json_encoders(self, path: str) -> list[TermEncoder]:
        """Return an encoder for each placeholder, depending on whether it is inside a JSON string."""
        encoders: list[TermEncoder] = []
        is_in_string = False
        for placeholder in self._template.placeholders:
            without_escapes = _JSON_ESCAPE.sub("", placeholder.preceding_text)
            if "\\" in without_escapes:
                raise ConfigError(f"{path}: a backslash cannot precede ${placeholder.variable}")
            is_in_string ^= without_escapes.count('"') % 2 == 1
            encoders.append(_encode_in_json_string if is_in_string else _encode_json_value)
        return encoders


def compile_body_templates(path: str, config: OutputConfig, parser: TemplateParser) -> dict[str, WebhookBodyTemplate]:
    """Compile an output's `body` and `body_removed`, as far as they are set. Raise `ConfigError` for a mistake."""
    return {
        name: WebhookBodyTemplate(f"{path}.{name}", text, config, parser)
        for name, text in (("body", config.body), ("body_removed", config.body_removed))
        if text
    }


def _read_charset(path: str, content_type: str) -> str:
    """Return Python's name of the charset that `content_type` declares. The default is UTF-8."""
    header = Message()
    header["content-type"] = content_type
    charset = header.get_content_charset() or "utf-8"
    try:
        "°".encode(charset, "replace")  # some codecs are not charsets
    except (LookupError, UnicodeError) as error:
        raise ConfigError(f"{path}: the content_type has the unknown charset {charset}") from error
    return codecs.lookup(charset).name


def _choose_encoder_for_media_type(path: str, media_type: str, charset: str) -> TermEncoder:
    if media_type == "application/x-www-form-urlencoded":
        return lambda term: quote_plus(_term_text_or_empty(term), encoding=charset, errors="replace")
    if media_type.endswith(_MARKUP_MEDIA_TYPE_SUFFIXES):
        return lambda term: html.escape(_XML_FORBIDDEN_CHARACTERS.sub("\ufffd", _term_text_or_empty(term)))
    if media_type == "text/plain":
        return _term_text_or_empty
    raise ConfigError(
        f"{path}: values cannot be escaped for the content_type {media_type}; "
        "use JSON, XML, HTML, application/x-www-form-urlencoded or text/plain"
    )


def _term_text_or_empty(term: SparqlJsonTerm | None) -> str:
    return "" if term is None else term_text(term)


def _encode_in_json_string(term: SparqlJsonTerm | None) -> str:
    return json.dumps(_term_text_or_empty(term), ensure_ascii=False)[1:-1]


def _encode_json_value(term: SparqlJsonTerm | None) -> str:
    if term is None:
        return "null"
    text = term_text(term)
    datatype = term.get("datatype")
    if datatype in _NUMERIC_XSD_DATATYPES and _NUMBER_PATTERN.fullmatch(text):
        return str(Decimal(text))  # JSON allows none of +1, 01 and .5
    if datatype == XSD + "boolean" and text in {"true", "1", "false", "0"}:
        return json.dumps(text in {"true", "1"})
    return json.dumps(text, ensure_ascii=False)
