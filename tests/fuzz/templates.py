"""A template gives a text or a TemplateError, and Grampus's own parser agrees with Jinja."""

from __future__ import annotations

from contextlib import suppress

from grampus.domain.templates import template
from grampus.domain.templates.expressions import expression_checks, jinja
from grampus.domain.templates.expressions.sandbox import FILTERS
from grampus.domain.templates.references import IS_CONDITION, TemplateError

SCOPE = {
    "params": {"a": "it's $(x)", "n": 3, "list": ["10", 2.5, None], "d": {"k": "false"}},
    "tasks": {"t": {"output": {"rows": "0"}, "state": "SUCCEEDED"}},
    "tick": template.tick_scope(1_800_000_000_000, "Europe/Paris", 1_799_000_000_000),
    "run": {"id": "r", "workflow": "w", "version": 1},
    "item": [1, "a"],
}
WORDS = (
    *(f"| {name}".encode() for name in sorted(FILTERS)),
    b"{{ ", b" }}", b"{% if ", b"{% endif %}", b"{% raw %}", b"{% endraw %}", b"{{- ", b" -}}",
    b"params.a", b"params.list", b"tick.start", b" and ", b"not ", b" is ", b" in ", b"<<EOF\n",
    b"\nEOF\n", b"$((", b"$(", b"${", b"`", b"\\\n", b"\r", b"case ", b" esac", b"99999",
)  # fmt: skip


def seeds():
    yield b"echo {{ params.a }} '{{ params.d.k }}' \"$(cat {{ params['list'][0] | raw }})\" # x"
    yield b"cat <<EOF\n{{ tick.date }} ${x:-y}\nEOF\necho $(( {{ params.n }} + 1 ))"
    yield b"{% for x in params.list if x %}{{ x | string | upper }}{{ loop.index }}{% endfor %}"
    yield b"{{ tick.start | shift('-1d') | floor('week') | strftime('%Y') }}"
    yield b"{{ not tasks.t.output.rows | int > 1 and 1 < params.n < 5 or item[1] in 'abc' }}"
    yield b"{{ params.list | select('number') | map('int') | sort | join(',') | truncate(9) }}"
    yield b"{% raw %}{{{% endraw %}{{ either(tasks.t.output, tasks.u.output) | default({}) }}"


def outcome(render, *arguments):
    try:
        return render(*arguments)
    except TemplateError:
        return None


def check(data):
    text = data.decode(errors="replace")
    if len(text) < 500:
        assert template.render(template.escape(text), SCOPE, False) == text
    if not template.is_template(text):
        return
    try:
        template.references(text)
        if not template.is_simple(text):
            expression_checks.check(text)
    except TemplateError:
        return
    for scope in (SCOPE, {**SCOPE, IS_CONDITION: True}):
        with suppress(TemplateError):
            template.evaluate(text, scope)
    for quote in (False, True):
        found = outcome(template.render, text, SCOPE, quote)
        if found is not None and template.is_simple(text):
            assert found == outcome(jinja.render, text, SCOPE, quote)
