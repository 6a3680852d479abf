"""Lets OpenSSH use `$HOME/.ssh` where tasks can't use the home in their account's entry."""
