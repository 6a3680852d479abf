"""Takes backups and scrubs the files in a child process, and reports on both."""
