"""The memory, the disk space and the time that stored and deleted quads cost.

- `DeletedQuadTracker` (churn.py) estimates what deleted quads cost, and so decides when a compaction is worthwhile.
- `LookupCache` (lookup_cache.py) answers the lookups that would have to skip many deleted quads.
- write_costs.py and memory_floor.py refuse a write for which there is no room, before anything changes.
"""
