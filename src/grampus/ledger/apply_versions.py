"""What the newest apply version changes. While a cluster can still be at the one before it, code
compares the version of its ledger with these names."""

AFTER_ALERT_VERSION = 16  # A task whose run an alert has started can send any command.

#: The apply version that brings a command, by its tag.
NEW_COMMANDS: dict[str, int] = {}
