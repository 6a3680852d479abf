"""Streams large blobs between nodes, in processes of their own. See DESIGN.md."""
