"""External requirements of the tests: programs, privileges and third-party test data.

A test whose requirement is missing is skipped, and the run ends with one line that names what was missing. In CI, a
missing program or data set fails the test instead. tests/README.md says where to get them.
"""

from __future__ import annotations

import os
import shutil
from collections import Counter
from pathlib import Path
from typing import NoReturn

import pytest

from .processes import has_proc

DATA_VARIABLE = "TRIPLEWIRE_TEST_DATA"
# The fallback does not exist, so that modules can look for files while they are collected, and find none.
_DATA_ROOT = Path(os.environ.get(DATA_VARIABLE) or os.devnull).resolve()
W3C_DATA = _DATA_ROOT / "w3c"
W3C12_DATA = _DATA_ROOT / "w3c12"
JSAP_DATA = _DATA_ROOT / "jsap"
BRICK_DATA = _DATA_ROOT / "brick"
SHACL_DATA = _DATA_ROOT / "shacl"
LDBC_DATA = _DATA_ROOT / "ldbc"
ASHRAE_DATA = _DATA_ROOT / "223p"

_DATA_SETS = {
    "223p": (ASHRAE_DATA / "223p.ttl", f"ASHRAE 223P and an example building (${DATA_VARIABLE}/223p)"),
    "ldbc": (LDBC_DATA / "social.nt.gz", f"LDBC's sample social network (${DATA_VARIABLE}/ldbc)"),
    "shacl": (SHACL_DATA / "core" / "manifest.ttl", f"the W3C SHACL suite (${DATA_VARIABLE}/shacl)"),
    "brick": (BRICK_DATA / "soda_brick.ttl", f"the building Soda Hall (${DATA_VARIABLE}/brick)"),
    "w3c": (W3C_DATA / "sparql11" / "manifest-all.ttl", f"the W3C SPARQL suites (${DATA_VARIABLE}/w3c)"),
    "w3c12": (W3C12_DATA / "rdf12" / "manifest.ttl", f"the W3C SPARQL 1.2 and RDF 1.2 suites (${DATA_VARIABLE}/w3c12)"),
    "jsap": (JSAP_DATA / "chat.jsap", f"SEPA's JSAP files (${DATA_VARIABLE}/jsap)"),
}
_SKIP_PREFIX = "missing: "


def missing(requirement: str) -> NoReturn:
    """Skip the current test for lack of `requirement`, a short noun phrase. In CI, fail it."""
    __tracebackhide__ = True
    if os.environ.get("CI"):
        pytest.fail(f"CI must provide {requirement}", pytrace=False)
    pytest.skip(_SKIP_PREFIX + requirement)


def not_permitted(privilege: str) -> NoReturn:
    """Skip the current test for lack of `privilege`, a short noun phrase.

    This also skips in CI, which can't install one.
    """
    __tracebackhide__ = True
    pytest.skip(_SKIP_PREFIX + privilege)


def program(name: str) -> str:
    """Return the path of a program that the current test needs."""
    __tracebackhide__ = True
    return shutil.which(name) or missing(f"the program {name}")


def require_proc() -> None:
    """Check that the system has /proc, which the current test reads."""
    __tracebackhide__ = True
    if not has_proc():
        missing("Linux's /proc")


def require_data(name: str) -> None:
    """Check that the outside data set `name` is present. The mark `needs_data` calls this."""
    __tracebackhide__ = True
    landmark, description = _DATA_SETS[name]
    if landmark.is_file():
        return
    if name in os.environ.get("TRIPLEWIRE_OPTIONAL_TEST_DATA", "").split(","):
        pytest.skip(_SKIP_PREFIX + description)
    missing(description)


def summarize_missing(skipped_reports: list[pytest.TestReport]) -> str | None:
    """Build the line that names the missing requirements, or return None if nothing was missing."""
    reasons = (report.longrepr[2] for report in skipped_reports if isinstance(report.longrepr, tuple))
    counts = Counter(reason.partition(_SKIP_PREFIX)[2] for reason in reasons if _SKIP_PREFIX in reason)
    if not counts:
        return None
    return f"NOT RUN: the tests that need {'; '.join(sorted(counts))}. See tests/README.md."
