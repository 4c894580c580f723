"""The HTTP server of the stream port: connections, requests, publishing and long polls."""
