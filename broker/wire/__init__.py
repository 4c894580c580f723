"""Encoders and decoders for the wire formats of the broker and its clients. No module here does I/O."""
