"""The work that an evaluation saves if its reader stops early, as ASK, LIMIT and EXISTS do.

Lookups pass on each row as soon as they have it, so a reader that takes a tenth of the rows causes a tenth of their
work. The table of a hash join, the groups of a sub-SELECT and each search of a path are complete before their first
row. That is *startup work*, which no reader saves.
"""

from __future__ import annotations

from .estimates import Estimate

# If fewer rows exist than estimated, the reader gets further. So a plan counts on an early end only with this margin.
_MARGIN = 4
# A test may keep no row at all. Counting on no less than this share bounds the harm if the plan has to run to its end.
_MIN_SHARE_WITH_UNKNOWN_TESTS = 1 / 16


def estimate_read_share(estimate: Estimate, wanted_rows: float, passing_share: float) -> float:
    """Estimate the share of an evaluation that yields `wanted_rows`. Only a share of its rows pass each EXISTS."""
    needed_rows = _MARGIN * wanted_rows
    if estimate.rows <= needed_rows:
        return 1
    share = needed_rows / estimate.rows
    if estimate.applied_conditions or not passing_share:
        share = max(share, _MIN_SHARE_WITH_UNKNOWN_TESTS)
    return min(share / (passing_share or 1), 1)


def discount_work(work: float, startup_work: float, read_share: float) -> float:
    """Return the part of some work that is done before a reader has a share of the rows."""
    return work if read_share == 1 else startup_work + (work - startup_work) * read_share
