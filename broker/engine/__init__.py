"""The engine, which orders updates, queries and subscriptions. Start reading at `scheduler.py`, then `core.py`."""
