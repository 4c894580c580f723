"""Histories: the past values of a query's rows, in one SQLite file for each history.

The folders import downwards only: `read` and `reload`, then `record`, `edit` and `storage`. All of them share `points`,
`definition` and `meaning`. `history`, `recorder`, `switch` and `peers` join their parts and connect them to the broker.

Theory of operation
-------------------

**A history is a function of the journal.** Each record changes the query's rows, and each added row is a *point*: a
key, a time and a value. The points of one key are a *series*. The time comes from the row or from the record, and not
from the local clock. So every broker that sees the same records stores the same points. The exceptions are repairs: a
reconciliation (see below), and moving the points that a wrong clock has put into the future (`future_points`).

**With and without `time`.** If the setting `time` names a variable, each row has a time of its own, and its point stays
after the row is removed. Otherwise a point gets its record's time, the *stamp*, and its value *holds* until the next
point of the series. When a key of such a history loses its last row, it gets a *removal*: a point without a value.

**Recording.** After each write, the core thread passes the delta to a dataflow that belongs to the history alone
(`tracker`). It is not a subscription, so there is no send queue or background evaluation that could merge changes. The
changes wait in a bounded queue, and a thread commits them in batches (`writer`). A full queue delays the next write,
or refuses it if the file cannot be written. The file takes a change only when its record is durable: the thread waits
for the journal's sync (`file`), and on Kafka, a change enters the queue only when its record is committed (`recorder`).

**Writing little.** The journal already makes each point durable. So new points stay in memory for a few seconds, are
then appended to a table, and are merged into the ordered table only in large batches (`point_store`).

**Exactly once.** Each write also stores the *position*: the last record that the file covers (`file`). The journal
retains the records after it. When a start or a reload opens the history, `catch_up` reverts those records in a view of
the dataset (`views`), and then runs them through the dataflow in order. That covers a kill, an offline load, a restored
backup, and the time for which a follower was down.

**Records without their inference.** An offline load, or a broker without its settings, leaves the inferred triples out
of date until a start corrects them. Those records and the correction count as one change (`outdated_spans`), in a
history that depends on the correction. A follower applies them at once, and `merged_records` separates them again.

**A new definition.** `inspection` first looks for signs of a typo. The replay and the evaluation of the query then run
beside the updates (`preparation`), and the history changes between two records (`switch`). A changed query also gets
the records for which the earlier one gave no point (`correction`).

**Several brokers.** The writer or leader announces a new definition in a record (`redefinition`), at which the other
brokers switch too (`peers`).

**Reconciliation.** Recording the changed rows keeps a file correct only if it was correct before. Whenever that is in
doubt, the query is evaluated in full (`present_rows`), and the file gets the points that it lacks (`recording`). This
happens for a new file, after a change of the settings that decide what the query means, when the journal lacks the
file's position, and after an update whose changed rows exceed a limit. The file stores the definition's *fingerprint*
to detect changed settings, and an empty fingerprint to request a reconciliation. If records are gone, the file also
notes their period as *missing*.

**Edits.** A deletion, a rename, a backfill or the undoing of one is a record without quads (`edits`). So it is durable,
replicated, ordered with the updates, rolled back on Kafka and replayed after a kill like any other record. The
history's thread applies it (`editing`), and reports the counts to the request that waits for them. `tombstones` keeps
a reconciliation from reverting an edit.

**Reading.** A request first waits until the queue's content is applied, and then reads one snapshot of the file on a
connection of its own, together with the unmerged points of that moment (`reading`, `point_reader`). `pages` turns the
points into rows or aggregates. A *cursor* names a commit, so that a client can ask for what has been written since;
`recent_points` remembers that for the latest commits.

`aggregation` computes the aggregates of each series from `summaries`, or from `sql_summaries` where SQL suffices.
For long intervals, `day_summaries` adds up the stored totals of each day (`day_totals`).
`meter_rule` has the rule for meters, and `groups` combines series by the results of a SPARQL query.
"""
