"""The order and the times of readings."""
