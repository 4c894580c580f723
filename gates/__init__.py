"""The broker's protocols. Each gate turns bytes into requests for the scheduler, and results into bytes."""
