"""Authentication of clients: the credentials file, and the OAuth requests."""
