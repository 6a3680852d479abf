"""Only a script in this folder can import it."""

import os


def weekday(number):
    return number % 7


def rank():
    return int(os.environ.get("GRAMPUS_RANK", "0"))
