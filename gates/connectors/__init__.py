"""Connectors: outputs send notifications to webhooks, MQTT and Kafka, and inputs turn messages into updates.

`connectors.py` decides which of the `inputs/` and `outputs/` run. `conversion/` turns a message into updates,
`transports/` speaks MQTT, Kafka and HTTP, and `state/` has the SQLite files.

Connectors use the scheduler as other gates do: an output subscribes to a query, and an input submits updates.

A message has one or more *elements*, such as readings, which are planned as one update. In an input's *short form*,
each value is an element with a built-in update (`conversion/short_form.py`). The docstring of `broker/readings/` has
all rules about the order and the times of readings.

An output whose query lists alarms also subscribes, in the same query, to their states. It withholds an all-clear until
the alarm has ended, and pages from the dataset an alarm that ended unseen. So a page is as durable as its alarm,
although no write waits for an output (`state/alarm_ledger.py`).

A Kafka input joins no consumer group. It stores its offsets in its state, and a record's idempotency key contains its
offset. The state and the journal become durable at different moments, so a start asks the store for those keys, and
moves its position forward or back (`transports/kafka_positions.py`).
"""
