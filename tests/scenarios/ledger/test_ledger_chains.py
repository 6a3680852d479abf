"""`handlers.txt` shows what each ledger command does, and in which order."""

from itertools import groupby
from pathlib import Path

from grampus.ledger import versions
from grampus.ledger.subject import compose

FILE = Path(__file__).with_name("handlers.txt")
HEADER = """\
# What each ledger command does, from top to bottom. Names are functions below `grampus.ledger`.
# Written by `pytest tests/scenarios/ledger --rewrite`. Lines for a released version never change.
#
#   14+, 14     the apply versions in which the line counts
#   handler     applies the command
#   contains    applies the commands within it, each with all its lines
#   after       runs next, also after a refusal
#   on events   runs next, with the events of the lines above it
#   around      encloses the lines above it: it begins before them, and can refuse the command
"""
ALL = range(versions.OLDEST_APPLIED, versions.newest() + 1)


def name_of(function):
    return f"{function.__module__.removeprefix('grampus.ledger.')}.{function.__name__}"


def steps_of(chain):
    container = getattr(chain.handler, "func", None)
    first = ("contains" if container else "handler", name_of(container or chain.handler))
    return [first, *((wrap.when, name_of(wrap.step)) for wrap in chain.wraps)]


def steps_by_command(version):
    found = {kind: steps_of(chain) for kind, chain in versions.chains(version).items()}
    subjects = [each for each in versions.SUBJECTS if each.since <= version]
    for index, subject in enumerate(subjects):
        for kind, step in subject.extends.items():
            inner = compose(versions.runs_handlers.HANDLERS, subjects[:index])[kind]
            if inner.wraps:  # They still run, inside the new handler.
                found[kind] = [*steps_of(inner), ("around", name_of(step))]
    for kind, handler in versions.handlers(version).keys.items():
        found[kind] = [("handler", name_of(handler))]
        if hasattr(handler, "__wrapped__"):
            found[kind].append(("around", "keys.apply_sessions.once"))
    return found


def describe(kind, steps_by_version):
    """Returns one line for each step of any version."""
    chains = {version: steps[kind] for version, steps in steps_by_version.items() if kind in steps}
    handlers = [step for step, _ in groupby(chain[0] for chain in chains.values())]
    steps = [*handlers, *chains[ALL[-1]][1:]]
    for chain in chains.values():
        assert chain == [step for step in steps if step in chain]
    lines = [kind.__name__]
    for step in steps:
        first, *_, last = 2 * [version for version, chain in chains.items() if step in chain]
        span = f"{first}+" if last == ALL[-1] else f"{first}-{last}" if first < last else str(first)
        lines.append(f"  {span:<4} {step[0]:<10} {step[1]}")
    return "\n".join(lines) + "\n"


def test_the_file_shows_every_step_of_every_command(request):
    steps = {version: steps_by_command(version) for version in ALL}
    commands = sorted(steps[ALL[-1]], key=lambda kind: kind.__name__)
    text = "\n".join([HEADER, *(describe(kind, steps) for kind in commands)])
    if request.config.getoption("--rewrite", False):
        FILE.write_text(text)
    assert FILE.read_text() == text, "run `pytest tests/scenarios/ledger --rewrite`, read the diff"


def test_each_subject_is_in_a_place_where_it_takes_effect():
    base = versions.runs_handlers.HANDLERS
    contained = set()
    for index, subject in enumerate(versions.SUBJECTS):
        earlier = set(compose(base, versions.SUBJECTS[:index]))
        assert not earlier & {*subject.commands, *subject.contains}, "use `replaces`"
        wrapped = {kind for wrap in subject.wraps for kind in wrap.commands or earlier}
        assert wrapped <= earlier | set(subject.commands), "move it below what it wraps"
        assert not contained & {*wrapped, *subject.replaces}, "move it above those with `contains`"
        assert set(subject.extends) <= earlier, "use `contains`"
        if subject.contains or subject.extends:
            contained = earlier | set(subject.commands)


def test_the_command_types_are_those_that_have_a_handler():
    handled = set()
    for version in range(versions.OLDEST_APPLIED, versions.newest() + 1):
        handlers = versions.handlers(version)
        handled |= {*handlers.keys, *handlers.runs}
        assert set(versions.command_types(version)) == handled
