"""Seeded data, queries and updates for the subscription benchmarks.

They need no broker, so a profiler can use them too.
"""

from .canals import Canals
from .dairy import Dairy
from .data_center import DataCenter
from .forge import Forge
from .music import Music
from .rentals import Rentals

QUERY_SHAPE_FAMILIES = (Canals, Rentals, Forge, Music, DataCenter, Dairy)
