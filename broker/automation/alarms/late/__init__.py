"""The setting `late` of an alarm rule, with which it also judges late readings.

Theory of operation. The dataset never gets a late reading, but a history does, and there it lies among the readings
that came on time. So the write that has late readings only adds a *mark*: the key, and the period of those readings
(`watch.py`, `marks.py`). A job (`broker/server/parts/late_alarms.py`) then evaluates the rule's conditions on the
history's points around each mark, stores an alarm for each stretch that has none (`stretches.py`), and deletes the
mark. `rule.py` has the SPARQL.

All state is in the dataset and the history. So the order of the late readings does not matter, a kill loses nothing,
and a replay finds its stretches covered.
"""
