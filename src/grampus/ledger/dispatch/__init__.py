"""What each command does. `table.py` has its handler, and `dispatcher.py` the observers after it.

The other files have the handlers that call several features, so that those needn't know each other.
"""
