"""`grampus event`: publishes events, which start runs, and prints those of a topic."""

from __future__ import annotations

import sys
from itertools import islice
from typing import TYPE_CHECKING, Annotated, Any

import typer

from grampus.cli.command_group import CommandGroup
from grampus.cli.kv.arguments import ReconnectTimeout, reconnect_seconds
from grampus.cli.options import Connect, Format, Output
from grampus.cli.output import count_text, note, print_json, print_json_line

if TYPE_CHECKING:
    from grampus.sdk.answers.holders import ListenerList, TopicListener
    from grampus.sdk.client import Client

app = CommandGroup("event")
MAX_NAMED_LISTENERS = 10


@app.command()
def send(
    connect: Connect,
    topic: Annotated[
        str, typer.Argument(metavar="TOPIC", help="Topic of the event, such as hook/orders.")
    ],
    data: Annotated[
        str | None,
        typer.Option(
            "--data",
            metavar="JSON",
            help="The event; `-` reads it from stdin. Default: an empty object.",
        ),
    ] = None,
    to: Annotated[
        str | None,
        typer.Option(
            "--to", metavar="NAME", help="Only for the listener with this name. Default: for all."
        ),
    ] = None,
    key: Annotated[
        str | None,
        typer.Option(
            "--key", metavar="TEXT", help="Idempotency key: repeats within a day are ignored."
        ),
    ] = None,
    output: Output = Format.text,
) -> None:
    """Publish an event to trigger workflows.

    The event starts every workflow whose schedule follows the topic, and reaches programs that
    listen to it. The command tells you which ones those are.

    \b
    Examples:
      grampus event send files --data '"/data/orders.csv"'
      grampus event send restart --to w1
    """
    value = {} if data is None else _read(sys.stdin.read() if data == "-" else data)
    with connect() as client:
        # Ask first, because a listener may exit as soon as it has the event.
        listeners = _find_listeners(client, topic, to)
        sent = client.send_event(topic, value, to=to, key=key)
        whole = topic if to is None else f"{topic}/{to}"
        followed = [each.name for each in client.schedules() if each.schedule.get("event") == whole]
    if output is Format.json:
        from msgspec.structs import asdict

        print_json(asdict(sent) | {"listeners": listeners, "workflows": followed})
        return
    if not sent.created:
        note(f"event {sent.event} of {whole} has this key: nothing was published")
        return
    if followed:
        names = ", ".join(followed)
        note(f"event {sent.event} is for {names}; see: grampus schedule ticks {followed[0]}")
    if listeners is not None and listeners.count:
        note(f"event {sent.event} goes to {_describe_all(listeners)}")
    elif not followed:
        nobody = f"nobody is listening to {topic}" + ("" if to is None else f" as {to}")
        if listeners is None or listeners.silent_servers:
            nobody = "it is unknown whether anybody is listening"
        note(
            f"event {sent.event} is published; {nobody}, and no workflow has"
            f" schedule: {{event: {whole}}}"
        )
    if listeners is not None and listeners.silent_servers:
        note(f"these servers didn't report their listeners: {', '.join(listeners.silent_servers)}")


def _find_listeners(client: Client, topic: str, to: str | None) -> ListenerList | None:
    """Returns None if the server can't tell, which must not keep the event from being sent."""
    from grampus.errors import GrampusError

    try:
        return client.listeners(topic, to=to)
    except GrampusError:
        return None


def _describe_all(listeners: ListenerList) -> str:
    named = listeners.items[:MAX_NAMED_LISTENERS]
    text = f"{count_text(listeners.count, 'listener')}: {', '.join(map(_describe, named))}"
    more = listeners.count - len(named)
    return f"{text} and {more:,} more" if more else text


def _describe(listener: TopicListener) -> str:
    origin = f"{listener.user} at {listener.host}" if listener.user else listener.host
    return f"{listener.name} ({origin})" if listener.name else origin


@app.command()
def listen(
    connect: Connect,
    topic: Annotated[
        str, typer.Argument(metavar="TOPIC", help="Topic of the events, such as restart.")
    ],
    name: Annotated[
        str | None,
        typer.Option("--name", metavar="NAME", help="Also print what is sent --to this name."),
    ] = None,
    after: Annotated[
        int | None,
        typer.Option(
            "--after", min=0, metavar="N", help="Begin after event N (default: from now on)."
        ),
    ] = None,
    limit: Annotated[
        int | None, typer.Option("--limit", min=1, metavar="N", help="Exit after this many events.")
    ] = None,
    reconnect_timeout: ReconnectTimeout = "1m",
    output: Output = Format.text,
) -> None:
    """Print a topic's events as they arrive.

    Each event is one line: the JSON that was sent. With `-o json` the line also has the number of
    the event, its topic and its time. Events published while you are disconnected are printed when
    you reconnect.

    \b
    Examples:
      grampus event listen restart --name $(hostname) |
        while read -r data; do ./restart.sh; done
      grampus event listen files --after 812 -o json
    """
    timeout = reconnect_seconds(reconnect_timeout)
    with connect() as client:
        events = client.listen(topic, name=name, after=after, reconnect_timeout=timeout)
        for event in islice(events, limit):
            print_json_line(event if output is Format.json else event.data)


def _read(text: str) -> Any:
    """Returns the value of a JSON text. Raises UsageError."""
    import msgspec

    from grampus.domain.scalars.strict_json import RepeatedKey, decode_json
    from grampus.errors import UsageError

    try:
        return decode_json(text.removeprefix("\ufeff"))
    except RepeatedKey as error:
        raise UsageError(f"--data: {error}") from None
    except (msgspec.DecodeError, UnicodeError, RecursionError) as error:
        raise UsageError(f"--data is not valid JSON: {error}; strings need double quotes") from None
