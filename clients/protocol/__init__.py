"""The client side of the protocols, mostly written without I/O, and the code that runs it over HTTP and WebSocket."""
