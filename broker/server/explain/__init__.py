"""The content of the responses of /explain."""
