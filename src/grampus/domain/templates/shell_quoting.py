"""Quotes values in shell commands for their position, so that each one stays one value.

`ShellText` reads the fixed text of a command piece by piece, so it knows the quoting context of the
shell at each insertion. A value that cannot be quoted safely is refused; the module never guesses.
It only parses quoting, not the grammar of the shell: `values_in_code` checks arguments that
another program runs.
"""

from __future__ import annotations

import re
import shlex
from typing import Literal

from grampus.domain.shebang import find_interpreter

Context = Literal["word", "double", "single", "number"]

ADVICE = 'give it to the task as `env:` and write "$NAME", or add `| raw` if it is trusted'
_OTHER_ADVICE = (
    "give it to the task as `env:` and read that variable, or add `| raw` if it is trusted"
)

_HEREDOC = re.compile(r"<<(-?)[ \t]*(?:'([^'\n]*)'|\"([^\"\n]*)\"|\\?([^\s;&|<>()'\"\\]+))")
_DOUBLE = re.compile(r'([\\$`"])')
_NUMBER = re.compile(r"-?\d+(\.\d+)?([eE][+-]?\d+)?\Z")
_WORD = re.compile(r"[A-Za-z0-9_]+")


class UnquotableError(ValueError):
    """Raised for a value at a position where no quoting keeps it one value."""


def quote(text: str, context: Context) -> str:
    """Returns `text` quoted for `context`. Raises UnquotableError for NUL, and for text that must
    be a number."""
    if "\0" in text:
        raise UnquotableError("a value with a NUL character cannot be part of a command")
    match context:
        case "word":
            return shlex.quote(text)
        case "double":
            return _DOUBLE.sub(r"\\\1", text)
        case "single":
            return text.replace("'", "'\"'\"'")
        case "number":
            if not _NUMBER.match(text):
                raise UnquotableError(f"inside $((…)) only a number may stand, not {text[:40]!r}")
            return text


class ShellText:
    """The quoting state after the part of a command that was read so far. Two objects with equal
    `state` quote in the same way."""

    def __init__(self) -> None:
        #: Open contexts, the innermost last: `word` `(` `$(` `((` `((?` `${` `"` `"${` `'` `$'` ``
        #: ` ``.
        self._stack: list[str] = ["word"]
        #: Here-documents whose bodies start on the next line: delimiter, and whether tabs are
        #: removed.
        self._heredocs: list[tuple[str, bool]] = []
        self._in_comment = False
        self._in_heredoc = False
        #: Why no further value can be quoted, or "".
        self._refusal_reason = ""
        #: True if no text has been read or inserted yet.
        self._is_unread = True
        #: The interpreter of the text if it is not a shell. Its quoting rules are unknown.
        self._other_interpreter = ""
        #: The last character, because `$`, a backslash and the start of a word affect the next one.
        self._last = "\n"
        self._before_escape = "\n"
        self._heredoc_line = ""

    @property
    def state(self) -> tuple[object, ...]:
        """All values on which later insertions depend, except the last character (see `join`)."""
        stack, heredocs = tuple(self._stack), tuple(self._heredocs)
        return (
            stack,
            heredocs,
            self._in_comment,
            self._in_heredoc,
            self._refusal_reason,
            self._heredoc_line,
        )

    @property
    def awaited(self) -> str:
        """The delimiter of the open here-document, if there certainly is one; else ""."""
        return self._heredocs[0][0] if self._heredocs and not self._refusal_reason else ""

    def join(self, other: ShellText) -> None:
        """Merges the states at the ends of two branches. Raises UnquotableError if their quoting
        differs."""
        lasts = {self._last, other._last}
        if self.state != other.state or (len(lasts) > 1 and lasts & {"\\", "$"}):
            raise UnquotableError(
                "a quote, bracket or `$` that opens inside {% if %} or {% for %} must close there"
            )
        if len(lasts) > 1:
            self._last = "?"

    def copy(self) -> ShellText:
        new = ShellText()
        new.__dict__.update(self.__dict__)
        new._stack, new._heredocs = list(self._stack), list(self._heredocs)
        return new

    def insert(self) -> Context:
        """Returns the context of a value inserted here. Raises UnquotableError if it cannot be
        quoted."""
        self._is_unread = False
        if self._other_interpreter:
            raise UnquotableError(
                f"a value cannot be quoted for {self._other_interpreter}: {_OTHER_ADVICE}"
            )
        reason = self._find_refusal()
        if reason:
            raise UnquotableError(f"{reason}: {ADVICE}")
        self._last = "x"
        kinds = {"'": "single", '"': "double", "((": "number", "((?": "number"}
        return kinds.get(self._stack[-1], "word")  # type: ignore[return-value]

    def insert_raw(self) -> None:
        """Records an insertion of text for which the author is responsible. It is assumed not to
        change the quoting."""
        self._is_unread = False
        self._last = "x"
        self._heredoc_line += "x" if self._in_heredoc else ""

    def _find_refusal(self) -> str:
        if self._refusal_reason:
            return self._refusal_reason
        if self._in_heredoc or self._heredocs:
            return "a value cannot be quoted in a here-document"
        if self._in_comment:
            return "a value in a comment could end it with a line break"
        if "`" in self._stack:
            return "a value cannot be quoted inside backticks: write $(…)"
        if '"${' in self._stack:
            return 'a value cannot be quoted inside "${…}"'
        if self._stack[-1] == "$'":
            return "a value cannot be quoted inside $'…'"
        if self._last in ("\\", "$") and self._stack[-1] != "'":
            return f"a value cannot be quoted right after {self._last!r}"
        return ""

    def feed(self, text: str) -> str:
        """Reads fixed text and returns it as the shell must get it. Outside of quotes \\r\\n
        becomes \\n, because the shell would take \\r as part of the last word."""
        if self._is_unread:
            found = find_interpreter(text)
            self._is_unread = False
            self._other_interpreter = found.name if found and not found.is_shell else ""
        if self._other_interpreter:
            return text.replace("\r\n", "\n")
        if "\r\n" not in text:
            self._read_text(text)
            return text
        done = []
        for piece in re.split(r"(\r\n)", text):
            ends_line = piece == "\r\n" and self._stack[-1] not in ("'", "$'", '"', '"${')
            done.append("\n" if ends_line else piece)
            self._read_text(done[-1])
        return "".join(done)

    def _read_text(self, text: str) -> None:
        at = 0
        while at < len(text):
            if self._in_heredoc:
                at = self._read_heredoc(text, at)
            elif self._in_comment:
                end = text.find("\n", at)
                if end < 0:
                    return
                self._in_comment, at = False, end
            else:
                at = self._read_token(text, at)

    def _read_heredoc(self, text: str, at: int) -> int:
        end = text.find("\n", at)
        self._heredoc_line += text[at:] if end < 0 else text[at:end]
        if end < 0:
            return len(text)
        delimiter, tabs = self._heredocs[0]
        if (self._heredoc_line.lstrip("\t") if tabs else self._heredoc_line) == delimiter:
            del self._heredocs[0]
            self._in_heredoc = bool(self._heredocs)
        self._heredoc_line, self._last = "", "\n"
        return end + 1

    def _read_token(self, text: str, at: int) -> int:
        """Reads one token from `at` in the innermost context; returns the position of the next
        one."""
        char, inner = text[at], self._stack[-1]
        escaped, before = self._last == "\\", self._last
        if inner == "'":
            if char == "'":
                self._stack.pop()
            self._last = "'" if char == "'" else "x"
            return at + 1
        if inner == "$'":
            return self._read_escapes(char, at)
        if inner == "((?" and (
            char in "'\"`\\"
            or (char == "#" and before != "$")
            or "<<" in (text[at : at + 2], before + char)
        ):
            self._refusal_reason = (
                "a value cannot be quoted after this `((`, which may be arithmetic"
            )
        if escaped:
            self._last = self._before_escape if char == "\n" else "x"
            return at + 1
        self._before_escape = before if char == "\\" else "x"
        self._last = "x" if char == before == "$" else char
        if char == "`":
            self._toggle("`")
        elif char == '"':
            self._read_double_quote(inner)
        elif char in "({" and before == "$":
            return self._open_expansion(text, at, inner)
        elif inner not in ('"', '"${'):
            return self._read_unquoted(text, at, inner, before)
        elif inner == '"${' and char == "}":
            self._stack.pop()
        elif inner == '"${' and char == "'":
            self._refusal_reason = 'a value cannot be quoted after quotes inside "${…}"'
        return at + 1

    def _read_escapes(self, char: str, at: int) -> int:
        """Reads within $'…', where a backslash escapes in bash but not in /bin/sh."""
        escaped = self._last == "\\"
        self._last = char if char == "'" or (char == "\\" and not escaped) else "x"
        if char == "'":
            if escaped:
                self._refusal_reason = r"a value cannot be quoted after \' inside $'…'"
            self._stack.pop()
        return at + 1

    def _toggle(self, mark: str) -> None:
        if mark in self._stack:
            while self._stack.pop() != mark:
                pass
        else:
            self._stack.append(mark)

    def _read_double_quote(self, inner: str) -> None:
        if inner == '"':
            self._stack.pop()
        else:
            self._stack.append('"')

    def _open_expansion(self, text: str, at: int, inner: str) -> int:
        if text.startswith("((", at):
            self._stack += ["((", "(("]
            return at + 2
        if text[at] == "(":
            self._stack.append("$(")
        else:
            self._stack.append('"${' if inner in ('"', '"${') else "${")
        self._last = "\n" if text[at] == "(" else "x"
        return at + 1

    def _read_unquoted(self, text: str, at: int, inner: str, before: str) -> int:
        char = text[at]
        if char == "'":
            self._stack.append("$'" if before == "$" else "'")
        elif char == "(":
            if before == "(" and inner == "(":
                # This is arithmetic, or a command in two pairs of parentheses. A number is valid in
                # both.
                inner = self._stack[-1] = "((?"
            self._stack.append(inner if inner in ("((", "((?") else "(")
        elif char == ")" and inner in ("(", "$(", "((", "((?"):
            self._stack.pop()
        elif char == "}" and inner == "${":
            self._stack.pop()
        elif char == "#" and before == "?":
            self._refusal_reason = "a value cannot be quoted after a `#` that may start a comment"
        elif char == "#" and before in " \t\n;&|()" and inner not in ("${", "(("):
            self._in_comment = True
        elif char == "\n" and self._heredocs:
            self._in_heredoc, self._heredoc_line = True, ""
        elif char == "<" and inner != "((":
            return self._read_redirection(text, at)
        elif char.isalnum() or char == "_":
            return self._read_word(text, at, before)
        return at + 1

    def _read_redirection(self, text: str, at: int) -> int:
        if text.startswith("<<<", at):
            return at + 3
        if not text.startswith("<<", at):
            return at + 1
        match = _HEREDOC.match(text, at)
        if match is None:
            self._refusal_reason = "a value cannot be quoted after this here-document"
            return at + 2
        self._heredocs.append((match[2] or match[3] or match[4] or "", bool(match[1])))
        self._last = "x"
        return match.end()

    def _read_word(self, text: str, at: int, before: str) -> int:
        match = _WORD.match(text, at)
        end = match.end() if match else at + 1
        if text[at:end] == "case" and before in " \t\n;&|()" and "$(" in self._stack:
            self._refusal_reason = "a value cannot be quoted after `case` inside $(…)"
        self._last = "x"
        return end
