"""Triggers, alarms and retention: the updates that a broker makes by itself.

Start reading at automation.py. A broker that uses none of these features imports only `confirmed_ages.py` and
`summaries.py`.

A trigger takes this path:

1. When the broker becomes the writer, `runner.py` subscribes to the trigger's WHERE clause, from which
   `trigger_update.py` has cut off the BINDs of `NOW()` and `UUID()`.
2. The core executes a client's update, but never inline. The runner takes the trigger's notification out of the
   outcome, and the new rows become pending solutions (`trigger.py`).
3. `loops.py` stops the solutions that only repeat a loop. The templates are filled in for the others, and `batches.py`
   selects runs that cannot affect each other.
4. `Core.execute_write` writes those runs as one update, whose notifications remove and add solutions as in step 2.
   Steps 3 and 4 repeat until no solution is pending or the request's time is used up. The rest runs on clock ticks.
5. A solution that outlasts its run gets a mark in that same update, so that a restart does not repeat it (`marks.py`).

An alarm rule expands to triggers and a retention policy (`alarms/`).

For retention, `time_scan.py` finds the times that expire soon, and `dependents.py` the nodes that expire with a
subject. The core calls `append_guard.py` before each write of a client.

`Automation` wraps the core, and sees each outcome before the write queue does. Retention, and any work that does not
fit into a request, runs on clock ticks. A request visits only the triggers that have work, and the policies whose time
property it changes. A reload subscribes to the queries of new triggers before its commit
(`broker/server/parts/trigger_warmup.py`).
"""
