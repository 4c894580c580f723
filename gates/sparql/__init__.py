"""Gates for the SPARQL 1.1 Protocol and the Graph Store HTTP Protocol."""
