"""Notices what a task does to its copies of arguments and files, where other code would miss it."""
