"""Worker processes that serve the stream port for the main process."""
