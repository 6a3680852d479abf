"""Names the file in a command's scratch folder that lists what the command must not change."""

WATCHED_FILES = "used-later.json"
