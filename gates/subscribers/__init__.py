"""Delivery to subscribers, shared by all gates: bounded send queues, and the expiry of the subscribers' tokens."""
