"""The HTTP server that the gates of the HTTP port share: connections, routing, requests and responses."""
