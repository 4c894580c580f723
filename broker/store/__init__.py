"""The `Store` interface and its embedded implementation, which returns exact deltas and enforces query limits."""
