"""What the newest apply version changes. While a cluster can still be at the one before it, code
compares the version of its ledger with these names."""

HELD_USER_VERSION = 15  # A restore holds users too.
COMMAND_STREAM_VERSION = 15  # Every server can connect a client to a command in a task.
EXPOSURE_VERSION = 15  # A revision is rejected if the network can reach its port.
PRIVATE_RUN_VERSION = 15  # The metrics of a private run don't become a row of an experiment.
CHOICE_VERSION = 15  # With users, a secret that nobody chose names for reaches only earlier ones.
SHARE_VERSION = 15  # Keys belong to teams, and each user has a share of the keys and sessions.
FIRST_KEY_VERSION = 15  # One command opens a session and puts its first key.
PRIVATE_LINEAGE_VERSION = 15  # Lineage remembers that a run was private.
FIVE_RULES_VERSION = 15  # Every workflow follows the five rules of data.
DATES_VERSION = 15  # After any history, one repair makes every date right.
GUARD_VERSION = 15  # What is known to give a wrong result or to lose data fails.
