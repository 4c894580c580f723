"""The recent events of a stream, retained in memory or in a file for consumers that reconnect."""
