"""The text of an XML literal, which is Exclusive XML Canonicalization with comments (RDF/XML, 7.2.17)."""

from __future__ import annotations

from collections import ChainMap
from collections.abc import Callable
from typing import Final

from .tags import declare_namespaces, is_namespace_declaration, split_name
from .xml_input import XmlInput

_TEXT_ESCAPES: Final = str.maketrans({"&": "&amp;", "<": "&lt;", ">": "&gt;", "\r": "&#xD;"})
_VALUE_ESCAPES: Final = str.maketrans(
    {"&": "&amp;", "<": "&lt;", '"': "&quot;", "\t": "&#x9;", "\n": "&#xA;", "\r": "&#xD;"}
)


class XmlLiteralWriter:
    """A receiver of expat's events within one property element, which passes the literal's text to `write`."""

    def __init__(self, xml: XmlInput, namespaces: ChainMap[str, str], write: Callable[[str], None]) -> None:
        self._xml = xml
        self._write = write
        # For each open element, the namespaces of the document, and those that the literal has declared.
        self._scopes = [(namespaces, ChainMap({"": "", "xml": namespaces["xml"]}))]

    @property
    def depth(self) -> int:
        """The number of open elements within the literal."""
        return len(self._scopes) - 1

    def start_element(self, name: str, attributes: dict[str, str]) -> None:
        """Write a start tag, which declares only the namespaces that it uses. Raise `ValueError` for an unknown one."""
        namespaces, declared = self._scopes[-1]
        namespaces = declare_namespaces(namespaces, attributes)
        names = [key for key in attributes if not is_namespace_declaration(key)]
        names.sort(key=lambda key: split_name(key, namespaces) if ":" in key else ("", key))
        qualified_names = [name, *(key for key in names if ":" in key)]
        used = {key.rpartition(":")[0]: split_name(key, namespaces)[0] for key in qualified_names}
        missing = {prefix: used[prefix] for prefix in sorted(used) if declared.get(prefix) != used[prefix]}
        self._xml.count_expansion(sum(map(len, missing.values())))
        pairs = [(f"xmlns:{prefix}".removesuffix(":"), namespace) for prefix, namespace in missing.items()]
        pairs += [(key, attributes[key]) for key in names]
        self._write(f"<{name}" + "".join(f' {key}="{value.translate(_VALUE_ESCAPES)}"' for key, value in pairs) + ">")
        self._scopes.append((namespaces, declared.new_child(missing) if missing else declared))

    def end_element(self, name: str) -> None:
        """Write an end tag."""
        self._scopes.pop()
        self._write(f"</{name}>")

    def write_text(self, text: str) -> None:
        """Write character data."""
        self._write(text.translate(_TEXT_ESCAPES))

    def write_comment(self, text: str) -> None:
        """Write a comment."""
        self._write(f"<!--{text}-->")

    def write_instruction(self, target: str, data: str) -> None:
        """Write a processing instruction."""
        self._write(f"<?{target} {data}?>" if data else f"<?{target}?>")
