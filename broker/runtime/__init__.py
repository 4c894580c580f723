"""Utilities without domain knowledge: threads, clocks, files, back-off, TLS, and connections to SQLite and Kafka."""
