"""The contexts that JSON-LD files link to, read from local files. Nothing is fetched from the network."""

from __future__ import annotations

import mmap
import shutil
import tempfile
from collections.abc import Mapping
from pathlib import Path
from typing import Final
from urllib.parse import urlsplit

from .chunks import read_chunks
from .compression import UnreadableFile
from .files import RdfFile, RdfFileOpener
from .linked_contexts import MAX_CONTEXT_BYTES, ContextError, inline_contexts, may_link_contexts

_OVERLAP_BYTES: Final = 1024  # for a match across two chunks


class LocalContexts:
    """The source of contexts for JSON-LD files: the files that they refer to, and local copies of URLs.

    Args:
        opener: The opener of the JSON-LD files, whose archives may also contain contexts.
        files_by_url: The local copies. A trailing slash in a URL is ignored.
        remedy: The advice for a URL without a copy, in which `{url}` stands for that URL.
    """

    def __init__(self, opener: RdfFileOpener, files_by_url: Mapping[str, Path], remedy: str) -> None:
        self._opener = opener
        self._files_by_url = {url.rstrip("/"): path for url, path in files_by_url.items()}
        self._remedy = remedy

    def inline(self, file: RdfFile) -> RdfFile:
        """Return a JSON-LD file with the contexts written into it, or `file` itself if it links to none.

        Raises:
            ContextError: A context is not available or invalid.
            UnreadableFile, OSError: The file cannot be read, or its copy cannot be written.
        """
        if not _may_link_contexts(file):
            return file
        with file.open() as source, tempfile.TemporaryFile(prefix="triplewire-") as copy:
            shutil.copyfileobj(source, copy)
            copy.flush()
            with mmap.mmap(copy.fileno(), 0, access=mmap.ACCESS_READ) as data:
                return self._opener.replace_content(file, inline_contexts(data, file.base_iri, self._read_context))

    def _read_context(self, url: str) -> bytes:
        try:
            with self._find_file(url).open() as source:
                return source.read(MAX_CONTEXT_BYTES + 1)
        except (UnreadableFile, OSError) as error:
            raise ContextError(url, f"cannot be read: {error}") from error

    def _find_file(self, url: str) -> RdfFile:
        from urllib.request import url2pathname  # noqa: TID251 - opens no connection

        if (member := self._opener.find_member(url)) is not None:
            return member
        path = self._files_by_url.get(url.rstrip("/"))
        if path is None:
            parts = urlsplit(url)
            if parts.scheme != "file" or parts.netloc not in {"", "localhost"}:
                raise ContextError(url, f"is not fetched: {self._remedy.format(url=url)}")
            path = Path(url2pathname(parts.path))
        if not path.is_file():
            raise ContextError(url, f"cannot be read: there is no file {path}")
        return RdfFile.from_path(path)


def _may_link_contexts(file: RdfFile) -> bool:
    with file.open() as source:
        text = b""
        for chunk in read_chunks(source):
            text = text[-_OVERLAP_BYTES:] + chunk
            if may_link_contexts(text):
                return True
    return False
