"""Loads parts into a running or stopped broker, and resumes interrupted loads."""
