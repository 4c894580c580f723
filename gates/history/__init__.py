"""The HTTP interface of histories. A broker that has no histories imports only the module `paths`."""
