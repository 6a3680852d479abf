"""Fails if running code names an apply version that every ledger has. `make lint` runs it."""

import re
import sys
from collections.abc import Iterator
from pathlib import Path

from grampus.ledger.versions import OLDEST_APPLIED

SOURCE = Path(__file__).parents[1] / "src" / "grampus"
#: These may know earlier releases.
ALLOWED = ("ledger/migrations/",)
#: These count something else than apply versions.
UNRELATED = {"PROTOCOL_VERSION", "FORMAT_VERSION", "RESULTS_VERSION"}

_CONSTANT = re.compile(r"^(\w*_VERSION)(?:: int)? = (\d+)\b")
_COMPARISON = re.compile(
    r"(\b(?:tx\.version|apply_version|\w+\.definitions)(?:\(\))? [<>]=? "
    r"|\bhas_version(?:\(|, )|\brequire_version\(\w+, |\bSubject\(since=)(\d+)\b"
)


def find_old_versions(text: str) -> Iterator[tuple[int, str]]:
    """Yields the number and the text of each line that defines or compares an old version."""
    for number, line in enumerate(text.splitlines(), 1):
        found = _CONSTANT.match(line) or _COMPARISON.search(line)
        if found and found[1] not in UNRELATED and 0 < int(found[2]) <= OLDEST_APPLIED:
            yield number, line.strip()


def main() -> int:
    findings = [
        f"{path.relative_to(SOURCE)}:{number}: {line}"
        for path in sorted(SOURCE.rglob("*.py"))
        if not path.relative_to(SOURCE).as_posix().startswith(ALLOWED)
        for number, line in find_old_versions(path.read_text())
    ]
    if findings:
        print(*findings, sep="\n")
        print(f"Every ledger has apply version {OLDEST_APPLIED}. Delete these, and their checks.")
    return 1 if findings else 0


if __name__ == "__main__":
    sys.exit(main())
