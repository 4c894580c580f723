"""The gate for the SPARQL 1.1 Secure Event Protocol over WebSocket.

`server.py` accepts a connection, on its own port or as an upgrade on the HTTP port, and `gate.py` gives it a session
(`session.py`). With authentication, each message can have its own token, and the send queue is wrapped so that an
expired token stops the notifications.

A client can ask for these additions to SEPA's messages:

- Sort keys. The session adds the values of ORDER BY to the query's columns (`broker/sparql/sort_columns.py`), so the
  engine needs no code for them. The encoder turns those columns into one key for each row (`sort_keys.py` there).
- Steps. The send queue marks points between two updates (`gates/subscribers/steps.py`). The core reports which
  subscriptions are behind, because they wait for a background evaluation (`broker/engine/lag_reporter.py`).
- Sync. The send queue confirms it after the queued notifications. A follower may have to catch up first (`sync.py`).
- Cancel. The session marks the `SubscribeRequest`, and the core drops the request wherever it waits. The next similar
  request is delayed briefly (`debounce.py`).
"""
