"""The dashboards of the web interface: their format, and their storage in a broker."""
