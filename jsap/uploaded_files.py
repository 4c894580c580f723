"""Loading of a profile whose files come from a browser, which knows their names but not their folders.

Nothing here touches the file system, so such a profile cannot make the broker read its own files.
"""

from __future__ import annotations

import os
from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import Any

from triplewire.broker.errors import ProfileError

from .documents import (
    YAML_SUFFIXES,
    ProfileDocument,
    ProfileFiles,
    list_include_candidates,
    load_document_with_includes,
    parse_document,
    upgrade_legacy_profile_layout,
)


class MissingInclude(ProfileError):
    """An included file is not among the uploaded ones."""


class UploadedFiles(ProfileFiles):
    """The texts of a profile and of its includes, by file name. An include is found by the last part of its path."""

    def __init__(self, texts: Mapping[str, str]) -> None:
        self._documents: dict[str, dict[str, Any]] = {}
        self._path_by_name: dict[str, Path] = {}
        for name, text in texts.items():
            if not name or Path(name).name != name:
                raise ProfileError("", f"{name!r:.100} is not the name of a file, without a folder")
            self._documents[name] = parse_document(text, name=name, is_yaml=Path(name).suffix.lower() in YAML_SUFFIXES)

    def find_main_file(self) -> str:
        """Return the name of the file that no other one includes. Raise ProfileError if there are several."""
        included_names = set()
        for document in self._documents.values():
            for index, include in enumerate(upgrade_legacy_profile_layout(document).get("include", ())):
                included_names.add(list_include_candidates(include, Path(), f"include[{index}]")[-1].name)
        main_names = [name for name in self._documents if name not in included_names]
        if len(main_names) > 1:
            raise ProfileError("", f"{' and '.join(main_names)} are separate profiles: open one of them")
        return next(iter(main_names or self._documents))  # loading reports a cycle

    def load(self, name: str) -> ProfileDocument:
        """Return the document of a file, merged with those that it includes."""
        return load_document_with_includes(Path(name), files=self)

    def identify(self, path: Path) -> Path:
        """Return the normalized path. Raise ProfileError if another path has already stood for the same upload."""
        normal_path = Path(os.path.normpath(path))
        known_path = self._path_by_name.setdefault(path.name, normal_path)
        if known_path != normal_path:
            raise ProfileError("include", f"a browser cannot tell {known_path} from {normal_path}: rename one of them")
        return normal_path

    def read(self, path: Path) -> dict[str, Any]:
        """Return the document of an uploaded file, without resolving its includes."""
        return self._documents[path.name]

    def find_included(self, candidates: Sequence[Path], member_path: str) -> Path:
        """Return the path of an include. Raise MissingInclude if no uploaded file has its name."""
        path = candidates[-1]
        if path.name not in self._documents:
            raise MissingInclude(member_path, f"the profile includes {path}, which is not among the opened files")
        return path
