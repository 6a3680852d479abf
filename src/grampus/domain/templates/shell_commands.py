"""Splits shell text into simple commands and their words, to see which program gets a value.

It expands nothing, and reads text that a shell would refuse as far as it can.
"""

from __future__ import annotations

import re
from dataclasses import dataclass, field

#: Stands for an inserted value, and has it in hexadecimal. No command can contain NUL.
PLACEHOLDER = re.compile(r"\0([0-9a-f]*)\0")
#: In a word, stands for a `$` that this shell expands, as opposed to a quoted one.
EXPANDED = "\1"
_HEREDOC = re.compile(r"""<<-?[ \t]*['"\\]?([\w.-]+)""")
_REDIRECTION = re.compile(r"<<<|<<-?|&?[<>]+[&|]?")
_MAX_DEPTH = 32


def placeholder(value: str) -> str:
    return f"\0{value.encode(errors='replace').hex()}\0"


def value_of(found: re.Match[str]) -> str:
    return bytes.fromhex(found[1]).decode()


@dataclass
class Command:
    #: Without their quotes.
    words: list[str] = field(default_factory=list)
    #: The words of a here-string, or of an `echo` that is piped into it.
    input: list[str] = field(default_factory=list)


class ShellCommands:
    """The commands of a text, including those in `$(…)` and backticks."""

    def __init__(self, text: str) -> None:
        self.commands: list[Command] = []
        #: The quote around each placeholder, or "", by its position.
        self.quotes: dict[int, str] = {}
        self._text, self._at = text, 0
        self._heredocs: list[str] = []
        self._read_commands("", 0)

    def _read_commands(self, end: str, depth: int) -> None:
        text, command, redirection = self._text, self._begin([]), ""
        while self._at < len(text):
            char = text[self._at]
            if char == end:
                self._at += 1
                return
            if char in " \t" or text.startswith("\\\n", self._at):
                self._at += 2 if char == "\\" else 1
            elif char == "#":
                self._skip_to(r"$")
            elif found := _REDIRECTION.match(text, self._at):
                if heredoc := _HEREDOC.match(text, self._at):
                    self._heredocs.append(heredoc[1])
                redirection, self._at = found[0], found.end()
            elif char in "\n;&|()":
                redirection = ""
                command = self._read_separator(command, depth)
            else:
                word = self._read_word(end, depth)
                if redirection in ("", "<<<"):
                    (command.input if redirection else command.words).append(word)
                redirection = ""

    def _read_separator(self, command: Command, depth: int) -> Command:
        """Returns the command that follows it."""
        char = self._text[self._at]
        self._at += 1
        if char == "(" and depth < _MAX_DEPTH:
            self._read_commands(")", depth + 1)
        while char == "\n" and self._heredocs:
            self._skip_to(rf"^\t*{re.escape(self._heredocs.pop(0))}$")
        if char == "\n" and not command.words:
            return command  # A pipe continues on the next line.
        words = command.words if char == "|" else []
        printers = [at for at, word in enumerate(words) if word in ("echo", "printf")]
        return self._begin(words[printers[0] + 1 :] if printers else [])

    def _begin(self, input: list[str]) -> Command:
        self.commands.append(Command(input=input))
        return self.commands[-1]

    def _skip_to(self, pattern: str) -> None:
        found = re.compile(pattern, re.MULTILINE).search(self._text, self._at)
        self._at = found.end() if found else len(self._text)

    def _read_word(self, end: str, depth: int) -> str:
        text, word, quote = self._text, "", ""
        while self._at < len(text):
            char, following = text[self._at], text[self._at + 1 : self._at + 2]
            if not quote and char in f" \t\n;&|()<>{end}":
                break
            if found := PLACEHOLDER.match(text, self._at):
                self.quotes[self._at] = quote
                word, self._at = word + found[0], found.end()
                continue
            self._at += 1
            if char == quote or (not quote and char in "'\""):
                quote = "" if quote else char
            elif quote == "'":
                word += char
            elif char == "\\" and following != "\0" and (not quote or following in '$`"\\\n'):
                word += following.strip("\n")
                self._at += 1
            elif (char == "`" or char + following == "$(") and depth < _MAX_DEPTH:
                word += self._read_substitution(char, depth + 1)
            else:
                word += EXPANDED if char == "$" else char
        return word

    def _read_substitution(self, opening: str, depth: int) -> str:
        """Returns what `$(echo …)` prints. The output of other programs is unknown."""
        first = len(self.commands)
        self._at += opening == "$"
        self._read_commands(")" if opening == "$" else "`", depth)
        words = self.commands[first].words
        is_echo = len(self.commands) == first + 1 and words[:1] == ["echo"]
        return " ".join(words[1:]) if is_echo else "_"
