"""A Model Context Protocol server that offers a broker to language models as tools and resources.

It supports revision 2026-07-28 and earlier ones, and requires the `agents` extra. The broker decides what a
caller may do, based on the caller's token. The only restriction that this server adds is `--read-only`.
"""
