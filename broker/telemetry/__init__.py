"""Observability of the broker: logs, metrics, traces and health."""
