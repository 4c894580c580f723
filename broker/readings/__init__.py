"""The order and the times of the readings that inputs write.

A message has *elements*, each with an update of its own. In the short form, or with `newest_by`, each element is a
*reading*: it replaces a value and its time. Subscribers and alarm rules see only the net change of a write. These rules
let them see the same states however the readings are packed into messages, and however long those have waited:

1. **The dataset keeps the newest reading.** One that is older than the stored time is *late*, and one that is more than
   five minutes ahead of the broker's clock is from the *future*. Neither replaces a value (`lateness.py`). A sensor
   without a plausible time does take a reading that is up to a day ahead.
2. **The histories get every reading.** One that the dataset does not keep is *displaced*, and has a delta of its own in
   the journal record (`elements.py`).
3. **One write never holds two new readings of the same value.** A batch is cut before such a message, and a message is
   split into *portions*, one for each moment, in the order of time (`portions.py`). The short form always does so, and
   an `update` if an alarm rule can read it. In the short form, the uploads of a batch share their portions.
   `planned.py` finds the new readings of any update, and `declared.py` those of the short form without planning it.
4. **If an alarm rule relates several readings, one write spans at most a second of their times.** Otherwise that rule
   would miss the states in between. Such a row is as new as its newest reading (`automation/alarms/shape.py`).
5. **Updates of one sensor do not overtake each other, and wait until the rules have judged the last one.** The store
   *defers* an update that it cannot write at once (`input_order.py`), and the writer's scheduler completes it
   (`engine/input_writes.py`).
6. **Each reading is applied once.** A portion leaves a receipt, from which a repeated message continues
   (`portion_keys.py`).
7. **A rule never sees a late reading.** With the setting `late`, it judges the history's points afterward
   (`automation/alarms/late/`). Otherwise it warns. Inputs report wrong clocks (`late_readings.py`).

An input keeps the order of its source, and merges Kafka's partitions by their timestamps. After a start or a shared
outage, the backlogs of different inputs are merged too (`gates/connectors/inputs/backlog_merge.py`). Nothing orders two
devices that each upload their own past.

The elements of a feed of present state are not readings. `feed_graphs.py` plans only those that have changed.
"""
