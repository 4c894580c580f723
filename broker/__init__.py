"""The broker: its data model, store, core and scheduler, and the server that wires them together.

Import the module that you need, such as `triplewire.broker.model`. Importing this package loads nothing.
"""
