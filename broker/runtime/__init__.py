"""Utilities that know neither RDF nor the settings: threads, tasks, clocks, files, back-off, TLS and SQLite."""
