"""Fan-out: encoding each batch of events once, and writing the same bytes to all consumers of that format."""
