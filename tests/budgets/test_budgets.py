"""A node and plain workflows cost what `budgets.toml` says."""

import re
import tomllib
from pathlib import Path

from tests.budgets.counts import count

FILE = Path(__file__).with_name("budgets.toml")
#: A busy machine can add to a count, so the lowest one is used.
MAX_ROUNDS = 3


def find_problems(counts, budgets):
    for name, found in counts.items():
        budget = budgets[name]["budget"]
        allowance = budget * budgets[name]["percent"] / 100
        if found > budget + allowance:
            yield f"{name} has risen from {budget:,} to {found:,}"
        elif found < budget - 2 * allowance:
            yield f"{name} has fallen from {budget:,} to {found:,}: record it with --rewrite"


def record(counts):
    text = FILE.read_text()
    for name, found in counts.items():
        text = re.sub(rf"(?m)^({name} = {{ budget = )[\d_]+", rf"\g<1>{found:_}", text)
    FILE.write_text(text)


def test_counts_stay_within_their_budgets(tmp_path_factory, pytestconfig):
    budgets, lowest = tomllib.loads(FILE.read_text()), {}
    for _ in range(MAX_ROUNDS):
        for name, found in count(tmp_path_factory.mktemp("counted")).items():
            lowest[name] = min(found, lowest.get(name, found))
        if not (problems := list(find_problems(lowest, budgets))):
            break
    print(f"\n{'':32}{'count':>12}{'budget':>12}")
    for name, found in lowest.items():
        print(f"{name:32}{found:12,}{budgets[name]['budget']:12,}")
    if pytestconfig.getoption("rewrite"):
        record(lowest)
    else:
        assert not problems, "\n".join(problems)


def test_a_count_fails_above_its_allowance_and_well_below_it():
    budgets = {"rows": {"budget": 200, "percent": 5}}
    passing = [n for n in range(300) if not any(find_problems({"rows": n}, budgets))]
    assert passing == list(range(180, 211))
