"""Inputs, which apply each message exactly once or set it aside.

`assembly.py` composes an `InputConnector` (`input.py`) of these parts:

- The *intake* gets the messages and applies them. Posts are applied while their senders wait (`post_intake.py`). A
  topic or a feed is read in a loop (`source_intake.py`), which passes the messages to an *applier* (`ordered.py`).
  `feed.py` wraps that applier.
- The *retrier* applies set-aside messages on request (`retry.py`).
- The *switch* has the settings, and lets a reload replace them between two updates (`settings.py`).
- The *ledger* counts what has become of each message, and stores the refused ones (`ledger.py`).
"""
