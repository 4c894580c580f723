"""The commands that publish, consume and mirror streams."""
