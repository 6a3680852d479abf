"""Finds `exclude` patterns that don't do what their author meant, before any file is sent.

A pattern that matches something is right. One that matches nothing is mistyped if it uses another
tool's syntax, or if another reading of it matches a file that would be sent.
"""

from __future__ import annotations

import os
import re
from collections import deque
from collections.abc import Iterator, Sequence
from contextlib import suppress
from pathlib import Path

from grampus.errors import UsageError
from grampus.sdk.checkout.file_rule import FILES_LIMIT, SKIPPED, FileRule, is_environment, patterns

_BRACES = re.compile(r"\{([^{}]*,[^{}]*)\}")
_SEPARATORS = re.compile(r"\s*[,;|\n]\s*")
_WINDOWS_SEPARATOR = re.compile(r"\\+(?=[\w*.]|$)")
#: One character in brackets, as in `[b]uild`, confirms that a pattern is meant as it is written.
_CONFIRMED = re.compile(r"\[.\]")


def mistyped_patterns(root: Path, exclude: Sequence[str]) -> Iterator[str]:
    """Yields a message with the correction for each mistyped pattern."""
    if not exclude:
        return
    sent, kept_back = _list_paths(root, exclude)
    for pattern in exclude:
        if _matches(pattern, kept_back):
            continue
        # Git reads brackets as a set of characters, and a leading # as a comment.
        literal = re.sub(r"^#|\[", r"\\\g<0>", pattern)
        if literal != pattern and _matches(literal, sent):
            yield f'"{pattern}" matches nothing and looks mistyped: write "{literal}"'
            continue
        if _CONFIRMED.search(pattern):
            continue
        meant = _in_git_syntax(pattern, root)
        if meant == [pattern]:
            readings = _other_readings(pattern, root, sent)
            meant = next((each for each in readings if any(_matches(p, sent) for p in each)), [])
        if meant:
            yield _message(pattern, meant)


def _message(pattern: str, meant: list[str]) -> str:
    correction = " and ".join(f'"{each}"' for each in meant)
    if len(meant) > 1:
        correction += " as separate patterns"
    confirmed = re.sub(r"\w", r"[\g<0>]", pattern, count=1)
    return (
        f'"{pattern}" matches nothing and looks mistyped: write {correction}. To keep it as it is,'
        f' put one character in brackets: "{confirmed}"'
    )


def _list_paths(root: Path, exclude: Sequence[str]) -> tuple[list[str], list[str]]:
    """Returns the paths that may be sent, and the topmost ones that are not. Folders end with /."""
    rule = FileRule(root, [(root, [each for each in exclude if not each.endswith("\\")])])
    sent, kept_back = list[str](), list[str]()
    todo = deque([root])
    while todo and len(sent) < 2 * FILES_LIMIT:
        with suppress(OSError):  # Whoever packs the folder reports that.
            for path in sorted(todo.popleft().iterdir()):
                is_folder = os.path.isdir(path)
                name = path.relative_to(root).as_posix() + ("/" if is_folder else "")
                is_generated = path.name in (".git", *SKIPPED) or (
                    is_folder and is_environment(path)
                )
                if is_generated or rule.is_excluded(path) or rule.is_ignored(path):
                    kept_back.append(name)
                    continue
                sent.append(name)
                if is_folder and not path.is_symlink():
                    todo.append(path)
    return sent, kept_back


def _matches(pattern: str, paths: list[str]) -> bool:
    try:
        return any(map(patterns([pattern], "exclude").match_file, paths))
    except (UsageError, re.error):
        return False


def _in_git_syntax(pattern: str, root: Path) -> list[str]:
    """Translates lists, braces, quotes, backslashes and absolute paths."""
    text = pattern.strip()
    if re.search(r"\.[*+]\\\.|\\\.\w+\$$", text):  # A regular expression, such as .*\.csv
        text = re.sub(r"\.[*+]|^(?=\\)", "*", text.strip("^$")).replace("\\.", ".")
    text = _WINDOWS_SEPARATOR.sub("/", text)
    if text[:1] + text[-1:] == "[]" and "," in text:
        text = text[1:-1]
    texts = [text]
    while len(texts) < 100 and (braces := _BRACES.search(texts[0])):
        choices = [choice.strip() for choice in braces[1].split(",")]
        texts = [each.replace(braces[0], choice, 1) for each in texts for choice in choices]
    found = []
    for part in (part for each in texts for part in _SEPARATORS.split(each) if part):
        part = re.sub(r"/(\.?/)+", "/", part.strip("\"'\u201c\u201d\u2018\u2019"))
        absolute = Path(os.path.expanduser(part))
        if absolute != root and absolute.is_relative_to(root):
            part = f"/{absolute.relative_to(root).as_posix()}"
        found.append(part)
    return list(dict.fromkeys(found))


def _other_readings(pattern: str, root: Path, sent: list[str]) -> Iterator[list[str]]:
    if pattern.startswith(f"{root.name}/") and f"{root.name}/" not in sent:
        yield [pattern.removeprefix(root.name)]
    if pattern.endswith("/."):
        yield [pattern.removesuffix(".")]
    if len(words := pattern.split()) > 1:
        yield [word for word in words if word != "-"]
    if pattern.endswith("/") and "." in pattern.lstrip("./"):
        yield [pattern.rstrip("/")]
    if re.search(r"^\^|\$$|(^|/)\.\*.", pattern):
        yield [pattern.strip("^$").replace(".*", "*")]
    if re.fullmatch(r"\.\w+", pattern) and pattern != ".env":
        yield [f"*{pattern}"]
    known = {word for path in sent for word in re.findall(r"\w+", path)}
    for word in re.finditer(r"\w+", pattern):
        for other in sorted(each for each in known if _is_slip(word[0], each)):
            yield [pattern[: word.start()] + other + pattern[word.end() :]]
    yield [pattern.lower()]


def _is_slip(typed: str, word: str) -> bool:
    """Returns True if two words differ only in case, or in the order of two adjacent letters."""
    if len(typed) != len(word) or typed == word:
        return False
    swaps = (
        typed[:at] + typed[at + 1] + typed[at] + typed[at + 2 :]
        for at in range(len(typed) - 1)
        if typed[at : at + 2].isalpha()
    )
    return typed.lower() == word.lower() or word in swaps
