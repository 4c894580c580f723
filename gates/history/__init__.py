"""The HTTP interface of histories. A broker without any imports only `paths`."""
