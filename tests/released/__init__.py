"""Tests that released data still opens, and that released programs still run. See README.md."""
