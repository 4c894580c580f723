"""Prometheus configuration, alert rules and a Grafana dashboard for broker operators."""
