"""Replication of a dataset between brokers.

A follower replicates the journal of a leader over HTTP:

- The leader serves `/journal` and `/journal/snapshot` (`gates/journal_feed.py`), in the format of
  `broker/journal/feed.py`.
- `Follower` stays connected to the leader and applies the leader's changes locally (follower.py).
- `UpdateForwarder` sends updates to the leader, and waits until they are replicated back (forwarder.py).

Alternatively, brokers share a journal that is a Kafka topic. Each of them then runs a `KafkaReplica` (replica.py),
and `writer_role.py` runs services only at the one that writes.
"""
