"""`connect`: one connection for an application's queries, subscriptions and updates.

`sender.py` delivers the outbox, `bundling.py` decides which updates share a request, and `liveness.py` notices silent
connections.
"""
