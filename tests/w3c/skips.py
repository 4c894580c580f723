"""Expected failures, listed in skips.toml, as pytest parameters."""

from __future__ import annotations

import tomllib
from functools import cache
from pathlib import Path
from typing import TYPE_CHECKING

import pytest

from w3c.results import ResultsDiffer

if TYPE_CHECKING:
    from collections.abc import Iterable

    from w3c.manifests import W3cCase


@cache
def expected_failures() -> dict[str, str]:
    """Return the reason for each expected failure, by test name."""
    return tomllib.loads(Path(__file__).with_name("skips.toml").read_text(encoding="utf-8"))


def parametrize(cases: Iterable[W3cCase], raises: type[Exception] = ResultsDiffer) -> pytest.MarkDecorator:
    """Parametrize a test with the cases. A listed case must fail with `raises`."""
    return pytest.mark.parametrize(
        "case", [pytest.param(case, id=case.name, marks=_marks(case.name, raises)) for case in cases]
    )


def _marks(name: str, raises: type[Exception]) -> list[pytest.MarkDecorator]:
    if name not in expected_failures():
        return []
    return [pytest.mark.xfail(strict=True, raises=raises, reason=expected_failures()[name])]


def parametrize_listed(cases: Iterable[W3cCase]) -> pytest.MarkDecorator:
    """Parametrize a test with only the listed cases."""
    return pytest.mark.parametrize(
        "case", [pytest.param(case, id=case.name) for case in cases if case.name in expected_failures()]
    )
