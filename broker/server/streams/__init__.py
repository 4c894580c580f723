"""Assembly of a server's streams, their port and their overlay node."""
