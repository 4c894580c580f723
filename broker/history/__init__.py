"""Histories: the past values of a query's rows, in one SQLite file for each history.

Theory of operation
-------------------

**A history is a function of the journal.** Each record changes the query's rows, and each added row is a *point*: a
key, a time and a value. The time comes from the row or from the record, never from the local clock. So every broker
that sees the same records stores the same points.

**Recording.** After each write, the core thread passes the delta to a dataflow that belongs to the history alone
(`tracker`). It is not a subscription, so there is no send queue or background evaluation that could merge changes. The
changes wait in a bounded queue, and a thread commits them in batches (`writer`). A full queue delays the next write,
or refuses it if the file cannot be written. On Kafka, a change enters the queue only when its record is committed
(`recorder`).

**Exactly once.** Each transaction also stores the *position*: the last record that the file covers (`file`). The
journal retains the records after it. At the start, `catch_up` takes those records back in a view of the dataset
(`views`), and runs them through the dataflow again. That covers a kill, an offline load, a backup, and the time for
which a follower was down.

**Missing periods.** If the records are gone, the file notes the period as missing, and is *reconciled*: it gets the
query's present rows, as far as it lacks them. A new file and a changed query are reconciled too.

**Reading.** A request first waits until the queue's content is committed, and then reads one snapshot of the file on a
connection of its own (`reading`). A cursor is the number of a commit, and `recent_points` knows what the latest commits
have written.
"""
