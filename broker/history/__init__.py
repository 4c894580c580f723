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

**Writing little.** The journal already makes each point durable. So new points stay in memory for a few seconds, are
then appended to a table, and are merged into the ordered table only in large batches (`point_store`).

**Exactly once.** Each write also stores the *position*: the last record that the file covers (`file`). The journal
retains the records after it. At the start, `catch_up` takes those records back in a view of the dataset (`views`), and
runs them through the dataflow again. That covers a kill, an offline load, a backup, and the time for which a follower
was down.

**Reconciliation.** Changed rows keep a file right only if it was right before. Whenever that is in doubt, the query is
evaluated in full (`present_rows`), and the file gets the rows that it lacks (`recording`). This happens for a new file,
after a change of the settings that decide what the query means, when the journal lacks the file's position, and after
an update whose changed rows exceed a limit. If records are gone, the file also notes their period as *missing*.

**Edits.** A deletion, a rename, a backfill or the undoing of one is a record without quads (`edits`). So it is durable,
replicated, ordered with the updates, rolled back on Kafka and replayed after a kill like any other record. The
history's thread applies it (`editing`), and reports the counts to the request that waits for them.

**Reading.** A request first waits until the queue's content is applied, and then reads one snapshot of the file on a
connection of its own, together with the unmerged points of that moment (`reading`, `point_reader`). A cursor is the
number of a commit, and `recent_points` knows what the latest commits have written.
"""
