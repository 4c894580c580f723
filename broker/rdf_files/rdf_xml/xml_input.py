"""Feeding an XML document to expat, with a limit on the text that its DOCTYPE adds.

expat expands the entities in an attribute before it calls a handler, and its own limit is a hundred times the input. So
the references in each chunk are counted before expat reads that chunk. The count includes references in comments, which
can only make it too high. Nothing outside the document is ever read.
"""

from __future__ import annotations

import re
from codecs import BOM_UTF8
from collections import Counter
from collections.abc import Iterable, Iterator
from typing import Final, NoReturn
from xml.parsers import expat

from triplewire.broker.errors import TermTooLong

from .names import NameEscaper

# What the DOCTYPE may add to a document, as a multiple of the bytes that were read so far.
_MAX_SMALL_EXPANSION_FACTOR: Final = 100
_SMALL_EXPANSION_CHARS: Final = 8 << 20
_MAX_LARGE_EXPANSION_FACTOR: Final = 10
_MAX_ENTITY_DEPTH: Final = 32  # expat recurses for each level
# expat expands the default of an attribute before all entities are known. Up to this size, its own limit is enough.
_MAX_DOCTYPE_BYTES_WITH_ATTLIST: Final = 128 << 10
_MAX_TAG_BYTES: Final = 4 * TermTooLong.MAX_BYTES
_MAX_ENTITY_NAME_BYTES: Final = 1024
_REFERENCE_REGEX: Final = re.compile(rb"&([^\s&;<>#]{1,%d}+);" % _MAX_ENTITY_NAME_BYTES)
_DECLARATION_REGEX: Final = re.compile(rb"\s*<\?xml\s[^>]*\?>")
_OTHER_ENCODING_REGEX: Final = re.compile(
    rb"""encoding\s*=\s*["'](?!(?:UTF-?8|(?:US-)?ASCII)["'])([^"']*)""", re.IGNORECASE
)
# Unless a document is standalone, expat silently drops the entities that an external DTD might have declared.
_OWN_DECLARATION_LINE: Final = b'<?xml version="1.0" standalone="yes"?>\n'
_HTML_REGEX: Final = re.compile(
    rb"(?>\s++|<\?[^>]*+>|<!--.*?-->)*+<(?:!doctype\s+)?html[\s>]", re.IGNORECASE | re.DOTALL
)
_HTML_REASON: Final = "this is an HTML page, not RDF/XML: download the RDF file itself, such as the page's raw version"


class XmlLimitExceeded(SyntaxError):
    """An XML document is nested too deeply, or its DOCTYPE adds too much text."""


class XmlInput:
    """An expat parser for one document in UTF-8. The caller sets the handlers of elements and text.

    Attributes:
        names: The escaper whose `restore` the caller must apply to all that the handlers receive.
        has_attribute_defaults: Whether the DOCTYPE may add attributes. The caller passes those to `count_expansion`.
    """

    def __init__(self) -> None:
        self.names = NameEscaper()
        self.has_attribute_defaults = False
        self.parser = expat.ParserCreate(intern=None)
        self.parser.buffer_text = True
        self.parser.StartDoctypeDeclHandler = self._start_doctype
        self.parser.EndDoctypeDeclHandler = self._end_doctype
        self.parser.EntityDeclHandler = self._declare_entity
        self.parser.ExternalEntityRefHandler = self._refuse_external_entity
        self._is_in_prolog = True
        self._input_bytes = 0
        self._expansion_chars = 0
        self._entities: dict[bytes, bytes] = {}
        self._declaring_parameters: set[str] = set()
        self._measures: dict[bytes, tuple[int, int]] = {}
        self._uncounted_references: Counter[bytes] = Counter()
        self._last_reference_start = b""

    @property
    def line_number(self) -> int:
        """The line of the document on which the current event starts."""
        return self.parser.CurrentLineNumber - 1

    def fail(self, reason: str, error_class: type[SyntaxError] = SyntaxError) -> NoReturn:
        """Raise an error at the position of the current event."""
        position = (None, self.line_number, self.parser.CurrentColumnNumber + 1, None)
        raise error_class(self.names.restore(reason), position)

    def feed(self, chunks: Iterable[bytes]) -> Iterator[None]:
        """Parse the document, and pause after each chunk. The first chunk must contain the whole XML declaration.

        Raises:
            SyntaxError: The document is not well-formed, or needs an external entity.
            XmlLimitExceeded: The document exceeds a limit.
        """
        self._parse(_OWN_DECLARATION_LINE)
        waiting = bytearray()
        parsed_bytes = len(_OWN_DECLARATION_LINE)
        for chunk in chunks:
            is_first = not self._input_bytes
            self._input_bytes += len(chunk)
            waiting += self.names.escape(self._remove_declaration(chunk) if is_first else chunk)
            # expat scans an unfinished tag or comment from its start each time, so the chunks must grow with it.
            unfinished_bytes = parsed_bytes - self.parser.CurrentByteIndex if self.parser.CurrentByteIndex > 0 else 0
            if unfinished_bytes > _MAX_TAG_BYTES:
                self.fail(f"a tag or a comment is longer than {_MAX_TAG_BYTES} bytes", XmlLimitExceeded)
            if len(waiting) >= unfinished_bytes:
                self._parse(bytes(waiting))
                parsed_bytes += len(waiting)
                waiting.clear()
                yield
        self._parse(bytes(waiting) + self.names.finish(), is_final=True)
        yield

    def end_prolog(self) -> None:
        """Note that no more entities can be declared."""
        self._is_in_prolog = False

    def count_expansion(self, char_count: int) -> None:
        """Account for text that is not spelled out in the document. Raise `XmlLimitExceeded` if there is too much."""
        self._expansion_chars += char_count
        max_chars = min(
            _MAX_SMALL_EXPANSION_FACTOR * self._input_bytes,
            _SMALL_EXPANSION_CHARS + _MAX_LARGE_EXPANSION_FACTOR * self._input_bytes,
        )
        if self._expansion_chars > max_chars:
            self.fail(
                f"entities or other declarations expand {self._input_bytes} bytes to over {max_chars} characters",
                XmlLimitExceeded,
            )

    def _remove_declaration(self, head: bytes) -> bytes:
        """Replace the XML declaration with white space, so that all positions stay the same."""
        head = head.removeprefix(BOM_UTF8)
        if _HTML_REGEX.match(head):
            raise SyntaxError(_HTML_REASON, (None, 1, 1, None))
        declaration = _DECLARATION_REGEX.match(head)
        if declaration is None:
            return head
        if encoding := _OTHER_ENCODING_REGEX.search(declaration[0]):
            name = encoding[1].decode(errors="replace")
            raise SyntaxError(f"the encoding {name!r:.40} is unknown: save the file as UTF-8", (None, 1, 1, None))
        return re.sub(rb"\S", b" ", declaration[0]) + head[declaration.end() :]

    def _parse(self, data: bytes, *, is_final: bool = False) -> None:
        if self._is_in_prolog or self._entities:
            self._find_references(data)
        if self._is_in_prolog:
            self._check_doctype_size()
        else:
            self._count_references()
        try:
            self.parser.Parse(data, is_final)
        except expat.ExpatError as error:
            self._explain_error(expat.ErrorString(error.code))

    def _explain_error(self, reason: str) -> NoReturn:
        if "amplification" in reason:
            self.fail("the entities expand to too much text", XmlLimitExceeded)
        if reason == expat.errors.XML_ERROR_UNDEFINED_ENTITY:
            self.fail("an entity is not declared in the document itself; external DTDs are never read")
        if reason == expat.errors.XML_ERROR_NO_ELEMENTS and not self._is_in_prolog:
            self.fail("the document is cut off: an element is not closed")
        if reason == expat.errors.XML_ERROR_INVALID_TOKEN:
            self.fail("XML does not allow this character here, or the text is not in its declared encoding")
        self.fail(reason)

    def _start_doctype(self, *_: object) -> None:
        self.parser.DefaultHandlerExpand = self._read_doctype_token

    def _read_doctype_token(self, token: str) -> None:
        if token == "<!ATTLIST":  # noqa: S105 - a token of XML
            self.has_attribute_defaults = True
            self._check_doctype_size()
        elif token in self._declaring_parameters:
            self.fail(f"the parameter entity {token:.40} is not expanded: write its declarations in its place")

    def _check_doctype_size(self) -> None:
        if self.has_attribute_defaults and self._input_bytes > _MAX_DOCTYPE_BYTES_WITH_ATTLIST:
            reason = f"a DOCTYPE with an ATTLIST must end within the first {_MAX_DOCTYPE_BYTES_WITH_ATTLIST} bytes"
            self.fail(reason, XmlLimitExceeded)

    def _end_doctype(self) -> None:
        self.parser.DefaultHandlerExpand = None
        self.end_prolog()
        self._count_references()

    def _declare_entity(self, name: str, is_parameter: bool, value: str | None, *_: str | None) -> None:
        if len(name.encode()) > _MAX_ENTITY_NAME_BYTES:
            self.fail(f"the name of an entity is longer than {_MAX_ENTITY_NAME_BYTES} bytes", XmlLimitExceeded)
        if value is None:
            return
        if not is_parameter:
            self._entities[name.encode()] = value.encode()
        elif "<!" in value:
            self._declaring_parameters.add(f"%{name};")

    def _refuse_external_entity(self, _: str, __: str | None, system_id: str | None, ___: str | None) -> NoReturn:
        self.fail(f"the external entity {system_id!r:.100} is never read: write its text into the document")

    def _find_references(self, data: bytes) -> None:
        data = self._last_reference_start + data
        self._uncounted_references.update(_REFERENCE_REGEX.findall(data))
        _, ampersand, rest = data[-_MAX_ENTITY_NAME_BYTES - 1 :].rpartition(b"&")
        self._last_reference_start = b"" if b";" in rest or not ampersand else ampersand + rest

    def _count_references(self) -> None:
        references = self._uncounted_references
        self.count_expansion(sum(count * self._measure_entity(name)[0] for name, count in references.items()))
        references.clear()

    def _measure_entity(self, name: bytes, level: int = 0) -> tuple[int, int]:
        """Return the size of all text that expat reads to expand an entity, and the depth of its references."""
        if name not in self._entities:
            return 0, 0
        if name not in self._measures and level < _MAX_ENTITY_DEPTH:
            size = len(self._entities[name])
            depth = 1
            for inner_name, count in Counter(_REFERENCE_REGEX.findall(self._entities[name])).items():
                inner_size, inner_depth = self._measure_entity(inner_name, level + 1)
                size += count * inner_size
                depth = max(depth, inner_depth + 1)
            self._measures[name] = size, depth
        if name not in self._measures or self._measures[name][1] > _MAX_ENTITY_DEPTH:
            reason = f"entities refer to themselves, or to each other more than {_MAX_ENTITY_DEPTH} deep"
            self.fail(reason, XmlLimitExceeded)
        return self._measures[name]
