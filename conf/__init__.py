"""Default settings, monitoring configuration and example applications."""
