"""The SPUs. Each computes the changes of one kind of query, and must give the same result as `NaiveSpu`."""
