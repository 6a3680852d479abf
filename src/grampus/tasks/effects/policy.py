"""The table that says what follows from each kind of effect in code outside tasks."""

from __future__ import annotations

from collections.abc import Mapping
from enum import IntEnum
from typing import NamedTuple

from grampus.tasks.effects.kinds import Kind


class Counts(IntEnum):
    """When an effect counts."""

    NO = 0
    #: Only if the user's code has it itself. Libraries do this for their own bookkeeping.
    DIRECT = 1
    #: Also in a library that the user's code calls.
    YES = 2
    #: Also in a function of Grampus that the user's code calls, such as a `Client`'s.
    ALWAYS = 3


class Rule(NamedTuple):
    #: In a graph's function: publishing is refused.
    graph: Counts
    #: The same, at the top level of a module, if the graph uses the value. Workers import the
    #: module again, so they repeat what it changes.
    constant: Counts
    #: On import: forks don't share the module. If the effect has a `path`, they share it until
    #: that file changes.
    fork: Counts
    #: In a dynamic workflow or on its import: the run keeps its process, and is never suspended.
    replay: Counts


NO, DIRECT, YES, ALWAYS = Counts
POLICY = {
    #                           graph   constant fork   replay
    Kind.DATASET:          Rule(YES,    YES,    YES,    YES),
    Kind.DATABASE:         Rule(YES,    YES,    YES,    YES),
    Kind.NETWORK:          Rule(ALWAYS, ALWAYS, ALWAYS, ALWAYS),
    Kind.PROGRAM:          Rule(YES,    YES,    YES,    YES),
    Kind.SIGNAL:           Rule(YES,    NO,     YES,    YES),
    Kind.READ:             Rule(YES,    YES,    YES,    YES),
    Kind.RANDOM:           Rule(YES,    YES,    YES,    YES),
    Kind.CLOCK:            Rule(YES,    YES,    YES,    YES),
    Kind.WRITE:            Rule(YES,    NO,     YES,    YES),
    Kind.FOLDER:           Rule(YES,    NO,     NO,     YES),
    Kind.LOOKUP:           Rule(YES,    YES,    YES,    YES),
    Kind.LOAD:             Rule(YES,    YES,    YES,    YES),
    Kind.MACHINE:          Rule(DIRECT, DIRECT, NO,     YES),
    Kind.PROCESS:          Rule(DIRECT, DIRECT, YES,    YES),
    Kind.TIMER:            Rule(DIRECT, DIRECT, DIRECT, YES),
    Kind.SLEEP:            Rule(DIRECT, NO,     NO,     YES),
    Kind.SEED:             Rule(NO,     NO,     YES,    NO),
    Kind.SEEDED_DRAW:      Rule(NO,     NO,     YES,    YES),
    Kind.ATTEMPT_VARIABLE: Rule(NO,     NO,     ALWAYS, YES),
    Kind.TMPDIR:           Rule(NO,     NO,     YES,    NO),
    Kind.VARIABLE:         Rule(NO,     NO,     NO,     YES),
    Kind.SETTINGS:         Rule(NO,     NO,     YES,    YES),
    Kind.OWN_DATABASE:     Rule(NO,     NO,     YES,    YES),
    Kind.FILE_SYSTEM:      Rule(NO,     NO,     NO,     YES),
    Kind.THREAD:           Rule(NO,     NO,     NO,     YES),
    Kind.COMPILED:         Rule(NO,     NO,     NO,     YES),
}  # fmt: skip

Column = Mapping[Kind, Counts]
GRAPH: Column = {kind: rule.graph for kind, rule in POLICY.items()}
CONSTANT: Column = {kind: rule.constant for kind, rule in POLICY.items()}
#: An import with one of these is never skipped by a deployment, although a graph may come from it.
REPEATED: Column = dict.fromkeys(
    (Kind.SIGNAL, Kind.WRITE, Kind.FOLDER, Kind.SETTINGS, Kind.COMPILED), YES
)
FORK: Column = {kind: rule.fork for kind, rule in POLICY.items()}
REPLAY: Column = {kind: rule.replay for kind, rule in POLICY.items()}
