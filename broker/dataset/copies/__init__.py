"""The on-disk store of a follower or a broker on Kafka, whose files are only a copy of a journal elsewhere.

copy_files.py explains the evidence by which a start trusts such files. `DiskCopy` (disk_copy.py) writes and flushes
them while the broker serves.
"""
