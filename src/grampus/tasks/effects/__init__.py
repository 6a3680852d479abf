"""Watches code outside tasks for effects, such as reading a clock or a file."""
