"""The replay buffer: the recent events of a stream, in memory or in a file, for consumers that reconnect.

The settings call it the stream's `history`. It has nothing to do with the histories of values in `broker/history`.
"""
