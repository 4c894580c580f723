"""The HTTP server of the stream port: connections, publishing and long polls."""
