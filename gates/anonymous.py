"""Restrictions on the SPARQL of anonymous callers, which apply regardless of their rights on graphs."""

from __future__ import annotations

import asyncio

from triplewire.broker.config import SparqlConfig
from triplewire.broker.rights import Access
from triplewire.broker.security.anonymous import login_required_error
from triplewire.broker.sparql.network_access import has_remote_access, may_have_remote_access

_MAX_EVENT_LOOP_CHARS = 4096
_MAX_ANALYZED_CHARS = 1_000_000  # the limits on a text's length apply only later


async def refuse_anonymous_remote_access(sparql: str, access: Access, config: SparqlConfig | None = None) -> None:
    """Raise `Unauthorized` if an anonymous caller's text has SERVICE or LOAD.

    The hosts that the settings allow may have data that is not public, and may trust the broker's address.
    A SERVICE that names a history is exempt, also if it uses a prefix of `config`.
    """
    if not access.is_anonymous or not may_have_remote_access(sparql):
        return
    if len(sparql) <= _MAX_EVENT_LOOP_CHARS:
        is_refused = has_remote_access(sparql, config)
    else:
        is_refused = len(sparql) > _MAX_ANALYZED_CHARS or await asyncio.to_thread(has_remote_access, sparql, config)
    if is_refused:
        raise login_required_error("callers without a login cannot use SERVICE or LOAD")
