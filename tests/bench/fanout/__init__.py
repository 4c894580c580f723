"""Fan-out benchmark: load generator, servers under test, runner and plots."""
