"""The W3C's SPARQL 1.0 and 1.1 test suites, run against a broker over HTTP."""
