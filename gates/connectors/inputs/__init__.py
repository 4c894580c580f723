"""Inputs, which apply each message exactly once or set it aside."""
