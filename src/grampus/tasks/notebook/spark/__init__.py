"""Spark in the kernel of a notebook. See DESIGN.md."""
