"""Backups of a broker, and the check and repair of the files beside its journal."""
