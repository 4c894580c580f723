"""One stateful test of all features together, against a naive model. Start reading at test_all_features.py."""
