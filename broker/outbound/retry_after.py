"""The header Retry-After (RFC 9110, 10.2.3), with which a server asks a client to wait."""

from __future__ import annotations

import time
from collections.abc import Mapping
from datetime import UTC
from email.utils import parsedate_to_datetime


def parse_retry_after(headers: Mapping[str, str], default_s: float = 0.0) -> float:
    """Return the number of seconds for which a response asks the client to wait.

    Return `default_s` if the header is missing, or is neither a number nor a date in the future.
    """
    header = headers.get("retry-after", "")
    if header.isdecimal() and header.isascii():
        return float(header[:9])
    try:
        date = parsedate_to_datetime(header)
        # A date without a zone is in UTC too (RFC 9110, 5.6.7).
        delay_s = date.replace(tzinfo=date.tzinfo or UTC).timestamp() - time.time()
    except (ValueError, OverflowError):
        return default_s
    return delay_s if delay_s > 0 else default_s
