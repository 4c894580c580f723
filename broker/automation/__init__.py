"""Triggers and retention: the updates that a broker makes by itself.

Start reading at automation.py. A broker that uses neither feature does not import this package.
"""
