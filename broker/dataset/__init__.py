"""The dataset of the embedded store: an Oxigraph store, its journal, and its maintenance.

- `Dataset` (dataset.py) applies deltas, and is the entry point for other packages. `open_dataset` (opening.py) creates
  it.
- `OxigraphStoreHolder` (current_store.py) holds the Oxigraph store and its locks, for the parts below.
- `DurableWriter` (persistence.py) writes the journal and the snapshots. `DiskStoreManager` (disk_engine.py) flushes the
  files of an on-disk store, and reopens them after a failure.
- `DiskCopy` (disk_copy.py) does the same for a follower or a broker on Kafka, whose files are only a copy of a journal
  elsewhere (copy_files.py). `StoreDraft` (store_draft.py) is such a copy while it is being filled.
- `MemoryStoreCompactor` (compaction.py) frees deleted quads when `DeletedQuadTracker` (churn.py) finds that worthwhile.
- `DiskStoreRewriter` (rewrite.py) frees the text of deleted terms on disk, which dead_terms.py counts.
- `LookupCache` (lookup_cache.py) answers the lookups that would have to skip many deleted quads.
- `DatasetMaintenance` (maintenance.py) decides when the slow tasks run.

Only the core writes. Syncs, snapshots and compactions run on other threads.

The journal is written before the store, and a start reads the newest snapshot and the records after it. After a failed
fsync, it is unknown which records are on the disk, so nothing is appended until a new snapshot covers the whole store.
An *epoch* identifies each opening of a journal, so that followers notice when a leader has lost its last records
(epochs.py).

A broker can restart on a full disk. The new epoch is then stored just before the first record is appended, the disk
engine opens read-only (read_only_store.py), and histories wait while the journal keeps their records (`Part.postpone`).
Pruning needs no new snapshot, so it also works while space is short.
"""
