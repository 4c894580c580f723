"""The OAuth authorization server: client registration, tokens, revocation, metadata and administration."""
