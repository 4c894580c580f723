"""The setting `late` of an alarm rule, with which it also judges late readings.

Theory of operation. The dataset never gets a late reading, but a history does, and there it lies among the readings
that came on time. So the write that has late readings only adds a *note*: the key, and the period of those readings
(`watch.py`, `notes.py`). A job (`../late_job.py`) then evaluates the rule's conditions on the
history's points around each note (`stretches.py`), makes the stored alarms agree with them (`corrections.py`), and
deletes the note. `rule.py` has the SPARQL.

A stretch that has ended without an alarm gets one with `tw:late`. A stretch that is still running belongs to the
triggers: their pending or open alarm gets its start, or else it gets an ordinary open alarm, which they then clear.

All state is in the dataset and the history. So the order of the late readings does not matter, a kill loses nothing,
and a replay finds its stretches covered. The triggers keep running meanwhile, so each update checks the state that it
relies on, and a note stays until the job finds nothing more to change.
"""
