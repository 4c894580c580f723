"""The settings of validation. The shapes are checked where they are read."""

from dataclasses import dataclass
from typing import Annotated

from .file_names import NamesFiles
from .schema import PositiveInt


@dataclass(frozen=True, slots=True, kw_only=True)
class ValidationConfig:
    """Settings of validation with SHACL. Without `shapes`, nothing is validated."""

    shapes: Annotated[tuple[str, ...], NamesFiles()] = ()
    graphs: tuple[str, ...] = ("default",)
    refuse: bool = False
    skip_unsupported: bool = False
    max_results: PositiveInt = 100_000
