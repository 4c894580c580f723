"""The web interface, health checks, metrics and alerts on the HTTP port."""
