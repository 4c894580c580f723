"""Sources that feed derived streams from other streams or from a query, and the sink that stores a stream's RDF."""
