"""Writing expat's events for an RDF/XML document as the plain XML that Oxigraph reads."""

from __future__ import annotations

import sys
from collections.abc import Callable, Iterable, Iterator
from operator import itemgetter
from typing import Final

from .tags import AMPERSAND, CLOSE, OPEN, QUOTE, Content, Element, affects_translation, translate_element
from .xml_input import XmlInput, XmlLimitExceeded
from .xml_literal import XmlLiteralWriter

# If lines are marked, each tag follows the number of its line, which stands between two of these characters.
LINE_MARKER: Final = "\x05"
_MAX_CACHED_ELEMENTS: Final = 5000
_XML_LITERAL: Final = Content.XML_LITERAL  # looking up a member of an enum is slow
_ESCAPES: Final = ((b"&", b"&amp;"), (b"<", b"&lt;"), (b'"', b"&quot;"), (b"\r", b"&#13;"))
_MARKUP_TABLE: Final = bytes.maketrans(f"{OPEN}{CLOSE}{QUOTE}{AMPERSAND}".encode(), b'<>"&')


class Rewriter:
    """A converter of one document. `RdfXmlReader` describes the arguments."""

    def __init__(self, base_iri: str | None, max_depth: int | None, *, is_lenient: bool, marks_lines: bool) -> None:
        self._max_depth = sys.maxsize if max_depth is None else max_depth
        self._is_lenient = is_lenient
        self._marks_lines = marks_lines
        self._xml = XmlInput()
        self._pieces: list[str] = []
        self._open_elements = [Element(base_iri)]
        # By the names in a tag: a function that returns the values on which its translation depends.
        self._value_getters: dict[tuple[str, ...], Callable[[dict[str, str]], object]] = {}
        self._cached_count = 0
        self._literal: XmlLiteralWriter | None = None
        self._xml.parser.StartElementHandler = self._start_root

    def rewrite(self, chunks: Iterable[bytes]) -> Iterator[bytes]:
        """Yield the plain XML for the chunks of a document. Raise the errors of `RdfXmlReader.read`."""
        try:
            for _ in self._xml.feed(chunks):
                data = self._xml.names.restore("".join(self._pieces)).encode()
                self._pieces.clear()
                for character, escape in _ESCAPES:
                    data = data.replace(character, escape)
                yield data.translate(_MARKUP_TABLE)
        finally:
            del self._xml.parser  # its handlers form a cycle, which would keep its buffers until a garbage collection

    def _start_root(self, name: str, attributes: dict[str, str]) -> None:
        self._xml.end_prolog()
        self._set_handlers(None)
        self._start_watched_element(name, attributes)

    def _set_handlers(self, literal: XmlLiteralWriter | None) -> None:
        self._literal = literal
        parser = self._xml.parser
        is_watched = literal is not None or self._marks_lines or self._xml.has_attribute_defaults
        parser.StartElementHandler = self._start_watched_element if is_watched else self._start_element
        parser.EndElementHandler = self._end_watched_element if is_watched else self._end_element
        parser.CharacterDataHandler = literal.write_text if literal else self._pieces.append
        parser.CommentHandler = literal.write_comment if literal else None
        parser.ProcessingInstructionHandler = literal.write_instruction if literal else None

    def _start_element(self, name: str, attributes: dict[str, str]) -> None:
        # This method and `_end_element` take most of the time, so they call no other method for a known tag.
        open_elements = self._open_elements
        names = (name, *attributes)
        try:
            element = open_elements[-1].children[names, self._value_getters[names](attributes)]
        except KeyError:
            element = self._translate(names, attributes)
        open_elements.append(element)
        tag = element.start_template % attributes
        if "\n" in tag or "\t" in tag:  # a parser would read these as spaces
            tag = tag.replace("\n", f"{AMPERSAND}#10;").replace("\t", f"{AMPERSAND}#9;")
        self._pieces.append(tag)
        if element.content is _XML_LITERAL:
            self._set_handlers(XmlLiteralWriter(self._xml, element.namespaces, self._pieces.append))

    def _end_element(self, _: str) -> None:
        self._pieces.append(self._open_elements.pop().end_tag)

    def _translate(self, names: tuple[str, ...], attributes: dict[str, str]) -> Element:
        self._check_depth(len(self._open_elements))  # a cached element always has the same depth
        parent = self._open_elements[-1]
        try:
            element = translate_element(parent, names[0], attributes, is_lenient=self._is_lenient)
        except ValueError as error:
            self._xml.fail(str(error))
        if self._cached_count >= _MAX_CACHED_ELEMENTS + len(self._open_elements):
            self._cached_count = 0
            self._value_getters.clear()
            for open_element in self._open_elements:
                open_element.children.clear()
        keys = list(filter(affects_translation, attributes))
        get_values = self._value_getters[names] = itemgetter(*keys) if keys else len
        parent.children[names, get_values(attributes)] = element
        self._cached_count += 1
        return element

    def _check_depth(self, depth: int) -> None:
        if depth > self._max_depth:
            reason = f"the document is nested more than {self._max_depth} deep (limits.nesting)"
            self._xml.fail(reason, XmlLimitExceeded)

    def _start_watched_element(self, name: str, attributes: dict[str, str]) -> None:
        """Handle a start tag that may have default attributes, be part of a literal, or need its line."""
        if self._xml.has_attribute_defaults:
            self._xml.count_expansion(sum(map(len, (*attributes, *attributes.values()))))
        if self._literal is None:
            self._mark_line()
            self._start_element(name, attributes)
            return
        self._check_depth(len(self._open_elements) + self._literal.depth)
        try:
            self._literal.start_element(name, attributes)
        except ValueError as error:
            self._xml.fail(str(error))

    def _end_watched_element(self, name: str) -> None:
        if self._literal is not None:
            if self._literal.depth:
                self._literal.end_element(name)
                return
            self._set_handlers(None)
        self._mark_line()
        self._end_element(name)

    def _mark_line(self) -> None:
        if self._marks_lines:
            self._pieces.append(f"{LINE_MARKER}{self._xml.line_number}{LINE_MARKER}")
