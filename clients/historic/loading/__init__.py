"""Loads parts into a broker, running or not, going on where a load before came to."""
