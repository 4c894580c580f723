"""Reading RDF documents as people publish them: compressed, in archives, in any encoding, and with mistakes.

A document in memory, such as a request's body (`documents.py`), goes through `open_parser` (`parsing.py`).

`RdfFileOpener` turns a path or a pipe into one or more `RdfFile`s, each of which can be read any number of times as
plain UTF-8. A file that Oxigraph cannot parse as it is, because it links JSON-LD contexts (`local_contexts.py`) or has
invalid statements (`skipping.py`), is replaced by a temporary copy that it can parse.
"""

from .compression import UnreadableFile
from .files import RdfFile, RdfFileOpener
from .formats import RDF_FORMATS, detect_format

__all__ = ["RDF_FORMATS", "RdfFile", "RdfFileOpener", "UnreadableFile", "detect_format"]
