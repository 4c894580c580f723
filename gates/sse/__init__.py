"""The gate for subscriptions over server-sent events."""
