"""Decodes packets of the gossip wire format. It was written from docs/internals/wire-format.md alone, to test that page."""
