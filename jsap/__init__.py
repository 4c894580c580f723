"""JSON SPARQL Application Profiles (JSAP): SEPA's file format for a broker's address and named queries and updates.

`Profile` reads a profile, and `check` reports its errors and warnings. `bind` replaces variables of a query or update
with an application's values; JSAP calls these variables forced bindings.
"""

from .check import check
from .endpoints import Endpoint
from .entries import Entry, OAuth
from .forced_bindings import bind
from .problems import Problem
from .profile import Profile
from .terms import UNDEF, ForcedBinding

__all__ = [
    "UNDEF",
    "Endpoint",
    "Entry",
    "ForcedBinding",
    "OAuth",
    "Problem",
    "Profile",
    "bind",
    "check",
]
