"""Event streams over HTTP: events are accepted from publishers, retained in a history, and sent to all consumers."""
