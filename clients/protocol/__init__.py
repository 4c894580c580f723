"""The client side of the protocols, mostly written without I/O, and the code that runs it over HTTP and WebSocket.

`session.py` is the subscription protocol, and `session_runner.py` drives it over a WebSocket. Only `steps.py` changes
the rows and statuses that a program sees.

HTTP has a blocking and an asyncio driver for the same request logic (`http_drivers.py`). `connect` sends updates
through its outbox. The JSAP classes retry in the caller's thread instead (`retried_updates.py`), because threads and
forked children share those objects.

The blocking `Subscriber` and `Connection` run their asyncio counterparts on one shared loop thread, except for the
requests that a caller of `Connection` can make itself. `failures.py` classifies every failure, and tells a proxy's
errors from the broker's own.
"""
