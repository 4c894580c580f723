"""The slow background tasks of a dataset.

- `DatasetMaintenance` (schedule.py) decides when they run.
- `MemoryStoreCompactor` (compaction.py) frees the deleted quads of an in-memory store.
- `DiskStoreRewriter` (rewrite.py) frees the text of deleted terms on disk, which dead_terms.py counts.
"""
