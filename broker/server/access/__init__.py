"""Assembly of a server's authentication, permissions and certificate."""
