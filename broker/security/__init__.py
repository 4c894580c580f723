"""Authentication and authorization: clients and their secrets, tokens and signing keys, and permissions."""
