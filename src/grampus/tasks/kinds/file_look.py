"""Checks once whether a file, a folder or the matches of a pattern exist and are complete.

It is also a program, `python -I -S file_look.py PATH SEEN`, which writes its result as the
runner does. A `wait` task may run it thousands of times, so it imports almost nothing: one check
takes a tenth of the processor time of the runner. Importing `json` alone would double that.
"""

import os
import sys
import time

#: Exit code of an attempt that says "not yet", as in `domain.definition.polling`.
NOT_YET_EXIT = 75
#: Maximum number of files that one check examines.
MAX_FILES = 1_000_000
#: The exceptions that fail the task. All others mean "not yet".
FAILURES = ("TooManyFiles", "UnreadableName")


class _Incomplete(Exception):
    """Its arguments are the name of the exception that the attempt reports, and the text."""


def look(path: str, seen: str) -> tuple[str, str, str | list[str]]:
    """Returns the name of an exception, its text, and the output of the task. The first two are ""
    if nothing has changed since the last check, whose text is `seen`. `wait.path_in` parses these
    texts."""
    try:
        output = _matches(path) if _is_pattern(path) else path
        content = _describe(path, output)
    except _Incomplete as error:
        return error.args[0], error.args[1], path
    except FileNotFoundError as error:
        if error.filename != path:
            return "StillGrows", f"{path}: a file in it was just moved or deleted", path
        return "NotYet", f"no {path}", path
    except OSError as error:
        return "NotYet", f"{path}: {error.strerror}", path
    found = f"{path} has {content}, and may still grow"
    if found != seen:
        return "StillGrows", found, output
    for name in output if isinstance(output, list) else ():
        if (shown := name.encode(errors="backslashreplace").decode()) != name:
            advice = "rename it, or wait for its folder"
            return "UnreadableName", f"the name {shown} is not valid UTF-8: {advice}", path
    return "", "", output


def _is_pattern(path: str) -> bool:
    return any(char in path for char in "*?[") and not os.path.lexists(path)


def _matches(pattern: str) -> list[str]:
    import glob
    from itertools import islice

    # A folder that exists is meant as it is written, even if its name has brackets.
    folder = pattern
    while not os.path.isdir(folder):
        folder = os.path.dirname(folder)
    matches = glob.iglob(glob.escape(folder) + pattern[len(folder) :], recursive=True)
    found = sorted(set(filter(os.path.exists, islice(matches, MAX_FILES + 1))))
    if not found and "," in pattern.partition("{")[2].partition("}")[0]:
        advice = "braces are not expanded, so write a wait for each pattern, or use `map`"
        raise _Incomplete("NotYet", f"{pattern}: no match; {advice}")
    if not found:
        raise _Incomplete("NotYet", f"no {pattern}")
    return found


def _describe(path: str, found: str | list[str]) -> str:
    """Returns a text that changes when a file in or below `found` is added, removed or written. The
    time counts too, because some programs set the size of a file before they fill it."""
    todo = [(each, True) for each in ([found] if isinstance(found, str) else found)]
    named = frozenset(each for each, _ in todo)
    known = set(named)
    files = size = changed = 0
    has_content = False
    while todo:
        current, is_visible = todo.pop()
        # Below a folder, links are not followed into other folders: they may form a circle.
        is_folder = os.path.isdir(current) and (current in named or not os.path.islink(current))
        status = os.stat(current, follow_symlinks=current == path or os.path.exists(current))
        changed = max(changed, status.st_mtime_ns)
        if not is_folder:
            files, size, has_content = files + 1, size + status.st_size, has_content or is_visible
            continue
        for name in os.listdir(current):
            if (inner := os.path.join(current, name)) not in known:
                known.add(inner)
                todo.append((inner, is_visible and not name.startswith(".")))
        if len(known) > MAX_FILES:
            break
    if len(known) > MAX_FILES:
        advice = "wait for a smaller folder, or for a marker file such as _SUCCESS"
        raise _Incomplete("TooManyFiles", f"{path} has over {MAX_FILES:,} files: {advice}")
    if not has_content:
        raise _Incomplete("NotYet", f"{path}: the folder has no files yet")
    seconds, nanoseconds = divmod(changed, 10**9)
    at = f"{time.strftime('%Y-%m-%d %H:%M:%S', time.gmtime(seconds))}.{nanoseconds // 10**6:03}"
    count = "" if len(known) == 1 and found == path else f" in {files:,} file{'s' * (files != 1)}"
    return f"{size:,} bytes{count}, last changed {at} UTC"


def quote(text: str) -> str:
    """Returns `text` as JSON."""
    return f'"{"".join(map(_escape, text))}"'


def _escape(char: str) -> str:
    if " " <= char <= "~" and char not in '"\\':
        return char
    units = char.encode("utf-16-be", "surrogatepass").hex()
    return "".join(f"\\u{units[at : at + 4]}" for at in range(0, len(units), 4))


def main(path: str, seen: str) -> int:
    exception, text, output = look(path, seen)
    code = 1 if exception in FAILURES else NOT_YET_EXIT if exception else 0
    if exception:
        names = f'["{exception}", "{"OSError" if code == 1 else "NotYet"}", "Exception"]'
        kind, body = "error", f'{{"error": {quote(text)}, "exception": {names}}}'
    elif isinstance(output, list):
        kind, body = "json", f"[{', '.join(map(quote, output))}]"
    else:
        kind, body = "json", quote(output)
    fd = os.open(os.environ["GRAMPUS_OUTPUT"], os.O_WRONLY | os.O_CREAT, 0o600)
    with open(fd, "wb") as file:
        file.write(f"\0grampus {kind}\n{body}".encode())
    return code


if __name__ == "__main__":
    sys.exit(main(*sys.argv[1:]))
