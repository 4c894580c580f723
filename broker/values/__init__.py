"""Parsers for the values that users write: durations, graph names, time zones, times and XSD literals.

Settings, options, URL parameters, inputs and mappings all use these, so that a spelling means the same everywhere.
`redaction` masks the secrets in such values before they are shown.
"""
