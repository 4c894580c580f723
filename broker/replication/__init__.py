"""Replication of a dataset between brokers.

A follower replicates the journal of a leader over HTTP:

- The leader serves `/journal` and `/journal/snapshot` (`gates/journal_feed.py`), in the format of
  `broker/journal/feed.py`.
- `Follower` stays connected to the leader and applies the leader's changes locally (follower.py).
- `UpdateForwarder` sends updates to the leader, and waits until they are replicated back (forwarder.py). All
  writes have one format (write_format.py), and brokers with different protocols refuse each other (peer_gate.py).

Alternatively, brokers share a journal that is a Kafka topic. Each of them then runs a `KafkaReplica` (replica.py),
and `writer_role.py` runs services only at the one that writes.

With the disk engine, both kinds keep their dataset in files, from which the next start continues (copy_keeper.py).

The writer's core writes the store first and continues while Kafka commits, but responses wait for the commit. Kafka's
producer epoch fences the previous writer. That broker then rolls back its uncommitted updates through the core, before
their senders and subscribers hear of them (`broker/engine/rollback.py`). An elected broker that cannot write resigns,
and ranks last in a new election (writer_watchdog.py).

The same transactions carry the *shared state* (`broker/model/shared_state.py`): the rows of the connectors' SQLite
files, and the encrypted clients, revocations and signing keys (`broker/security/cluster.py`).
"""
