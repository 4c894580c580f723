"""A store behind a remote SPARQL 1.1 Protocol endpoint, as in SEPA.

- `EndpointStore` (store.py) implements the `Store` interface.
- `EndpointConnection` (connection.py) sends the HTTP requests, and recognizes temporary failures.
- responses.py parses responses by their content type, and rejects truncated ones.
- background.py retries queries until the endpoint is available, and keeps slow writes off the core thread.
"""
