"""The commands for streams and relays."""
