"""The path from a journal record to the points in a history's file."""
