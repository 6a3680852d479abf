"""Finds the variables that a function may read after a call, before it assigns them again."""

from __future__ import annotations

import ast
from collections import defaultdict
from collections.abc import Iterable, Iterator, Sequence
from functools import lru_cache
from itertools import islice
from types import CodeType
from typing import NamedTuple

from grampus.domain.values.later_use import EACH, Steps
from grampus.sdk.changes.source import (
    Comprehension,
    Function,
    bound_in,
    functions_in,
    module_tree,
    path_of,
    reads_in,
)

#: The line and the column at which an expression ends.
_End = tuple[int, int]


class Read(NamedTuple):
    path: Steps
    #: False if a part of the variable is replaced first, as in `state[key] = fill(value)`.
    is_certain: bool = True
    #: Those parts, as far as they are known.
    replaced: frozenset[Steps] = frozenset()


_Live = frozenset[Read]


class _Jumps(NamedTuple):
    """What is read after `return`, `break` and `continue`."""

    returned: _Live = frozenset()
    broken: _Live = frozenset()
    continued: _Live = frozenset()


@lru_cache(maxsize=4096)
def reads_after(file: str, code: CodeType, instruction: int) -> list[Read]:
    """`instruction` is the `f_lasti` of a frame. Equal code can come from different files."""
    _, line, _, column = next(islice(code.co_positions(), instruction // 2, None))
    if line is None or column is None:
        return []
    analysis = _Analysis((line, column))
    around = [f for f in functions_in(module_tree(file)).values() if analysis.has_call(f)]
    if around:
        analysis.block(around[-1].body, frozenset(), _Jumps())
    return sorted(analysis.found, key=repr)


class _Analysis:
    """Goes backward through a function. Each method takes what is read after a piece of code, and
    returns what is read from its start on. Nothing is expected to raise an exception."""

    def __init__(self, call: _End) -> None:
        self._call = call
        self.found = set[Read]()

    def has_call(self, node: ast.AST) -> bool:
        if not isinstance(node, ast.expr | ast.stmt):
            return any(map(self.has_call, ast.iter_child_nodes(node)))
        end = node.end_lineno or 0, node.end_col_offset or 0
        return (node.lineno, node.col_offset) < self._call <= end

    def block(self, statements: Sequence[ast.stmt], live: _Live, jumps: _Jumps) -> _Live:
        for statement in reversed(statements):
            live = self._statement(statement, live, jumps)
        return live

    def _statement(self, node: ast.stmt, live: _Live, jumps: _Jumps) -> _Live:
        match node:
            case ast.Return() | ast.Raise():
                live = jumps.returned
            case ast.Break() | ast.Continue():
                return jumps.broken if isinstance(node, ast.Break) else jumps.continued
            case ast.Assign(targets=targets) | ast.Delete(targets=targets):
                live = _without(targets, live)
            case (
                ast.AnnAssign(target=target)
                | ast.Expr(value=ast.Call(func=ast.Attribute(value=target, attr="clear")))
            ):
                live = _without([target], live)
            case ast.Expr(value=ast.Call(func=ast.Attribute(value=owner, attr="update"))):
                live = _doubted(path_of(owner), live, is_replaced=False)
            case ast.If():
                either = self.block(node.body, live, jumps) | self.block(node.orelse, live, jumps)
                return self._evaluate(node.test, either)
            case ast.Match():
                cases = [self.block(case.body, live, jumps) for case in node.cases]
                return self._evaluate(node.subject, live.union(*cases))
            case ast.For() | ast.AsyncFor() | ast.While():
                return self._loop(node, live, jumps)
            case ast.With() | ast.AsyncWith():
                live = self.block(node.body, live, jumps)
                for item in reversed(node.items):
                    live = self._evaluate(item, _without(filter(None, [item.optional_vars]), live))
                return live
            case ast.Try() | ast.TryStar():
                live = self.block(node.finalbody, live, jumps)
                cleanup = self.block(node.finalbody, frozenset(), jumps)
                jumps = _Jumps(*(each | cleanup for each in jumps))
                for handler in node.handlers:
                    self.block(handler.body, live, jumps)
                return self.block([*node.body, *node.orelse], live, jumps)
        if isinstance(node, Function):  # Its variables are read wherever it is called.
            return live | _reads(node) if Read((node.name,)) in live else live
        return self._evaluate(node, live)

    def _loop(self, node: ast.For | ast.AsyncFor | ast.While, live: _Live, jumps: _Jumps) -> _Live:
        ended = top = again = self.block(node.orelse, live, jumps)
        for _ in range(2 if self.has_call(node) else 1):
            body = self.block(node.body, again, _Jumps(jumps.returned, live, again))
            if isinstance(node, ast.While):
                top = self._evaluate(node.test, body | ended)
            else:
                top = _without([node.target], body) | ended
            # In the next round, `rows[i]` is another object.
            again = ended | {read for read in top if EACH not in read.path}
        return top if isinstance(node, ast.While) else self._evaluate(node.iter, top)

    def _evaluate(self, node: ast.AST, live: _Live) -> _Live:
        named = [each.target for each in ast.walk(node) if isinstance(each, ast.NamedExpr)]
        live = _without(named, live)
        if self.has_call(node):
            self.found |= live | _without(named, frozenset(map(Read, self._rest_of(node))))
        return live | _reads(node)

    def _rest_of(self, node: ast.AST) -> Iterator[Steps]:
        """Yields what the code around the call uses after it."""
        children = list(ast.iter_child_nodes(node))
        inner = next(filter(self.has_call, children), None)
        if inner is None:
            return
        yield from self._rest_of(inner)
        if isinstance(node, Comprehension):
            if not self.has_call(node.generators[0].iter):
                repeated = [each for each in children if each is not node.generators[0]]
                paths = (p for each in [*repeated, *node.generators[0].ifs] for p in reads_in(each))
                yield from (p for p in paths if EACH not in p and p[0] not in bound_in(node))
        elif not isinstance(node, ast.IfExp) or inner is node.test:
            at = children.index(inner)
            yield from (path for child in children[at + 1 :] for path in reads_in(child))
            if isinstance(node, ast.Call | ast.Tuple | ast.List | ast.Dict):
                # In `count(db, insert(db))`, the first operand is still waiting to be used.
                for child in children[:at]:
                    operand = child.value if isinstance(child, ast.keyword) else child
                    if isinstance(operand, ast.Name):
                        yield (operand.id,)


def _reads(node: ast.AST) -> _Live:
    return frozenset(map(Read, reads_in(node)))


def _without(targets: Iterable[ast.expr], live: _Live) -> _Live:
    for target in targets:
        if isinstance(target, ast.Tuple | ast.List):
            live = _without(target.elts, live)
        elif path := path_of(target.value if isinstance(target, ast.Starred) else target):
            live = _doubted(path, frozenset(r for r in live if r.path[: len(path)] != path))
    return live


def _doubted(changed: Steps, live: _Live, is_replaced: bool = True) -> _Live:
    kept = {read for read in live if read.path[:1] != changed[:1]}
    replaced = defaultdict[Steps, set[Steps]](set)
    for read in live - kept:  # Merging them keeps the set small.
        replaced[read.path] |= {*read.replaced, changed} if is_replaced else read.replaced
    return frozenset(kept | {Read(path, False, frozenset(x)) for path, x in replaced.items()})
