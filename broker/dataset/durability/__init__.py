"""The writes of a running broker on their way to the disk, or into a journal that several brokers share.

`DurableWriter` (persistence.py) writes the journal and the snapshots. `DiskStoreManager` (disk_engine.py) flushes the
files of an on-disk store, and reopens them after a failure.

The journal is written before the store, and a start reads the newest snapshot and the records after it. After a failed
fsync, it is unknown which records are on the disk, so nothing is appended until a new snapshot covers the whole store.
"""
