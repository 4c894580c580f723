"""Inputs, which apply each message exactly once or set it aside.

To *set aside* a refused message is to store it, as in a dead-letter queue. Messages come from *posts* (HTTP requests),
from a *topic* (MQTT or Kafka), or from a *feed* (a URL that is polled).

`assembly.py` builds an `InputConnector` (`input.py`) from these components:

- The *intake* gets the messages and applies them. Posts are applied while their senders wait (`post_intake.py`). A
  topic or a feed is read in a loop (`source_intake.py`), which passes the messages to an *applier* (`ordered.py`).
  `feed.py` wraps that applier to skip a document that was applied already. After a start or an outage, the
  appliers of different inputs take turns (`backlog_merge.py`).
- The *retrier* applies set-aside messages on request (`retry.py`).
- All three ways end in `application.py`, which gives each *element* of a message one outcome.
- The *switch* has the settings, and lets a reload replace them between two updates (`settings.py`).
- The *ledger* counts what has become of each element, and stores the dropped ones (`ledger.py`).
"""
