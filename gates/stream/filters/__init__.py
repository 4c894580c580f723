"""Server-side filters, which select the events of a stream that a consumer or a derived stream receives."""
