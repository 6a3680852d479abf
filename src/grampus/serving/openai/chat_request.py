"""Checks a request to `/v1/chat/completions`, and writes the one that the engine gets.

The engine silently ignores what it doesn't implement. So it gets only the fields that are named
here, and never a model's name, a path or a URL.
"""

from __future__ import annotations

import json
from typing import Annotated, Any, Literal

from msgspec import Meta, Struct

from grampus.serving.openai.batch_rules import MAX_SEED, make_up_seed
from grampus.serving.openai.errors import BadParam, convert, unsupported

#: Fields that the engine doesn't implement, and the values that ask for nothing.
_NEUTRAL: dict[str, tuple[object, ...]] = {
    "n": (1,),
    "logprobs": (False,),
    "top_logprobs": (0,),
    "presence_penalty": (0,),
    # The engine would turn it into a repetition penalty, which has another formula and scale.
    "frequency_penalty": (0,),
    "response_format": ({"type": "text"},),
    "modalities": (["text"],),
    "parallel_tool_calls": (True,),
    "store": (False,),
    "service_tier": ("auto", "default"),
}
#: Fields that label a request for OpenAI's records, and never change its answer.
_LABELS = ("user", "metadata", "safety_identifier", "prompt_cache_key")
#: Dividing by a lower temperature would overflow.
_MIN_TEMPERATURE = 1e-4
_Tokens = Annotated[int, Meta(ge=1)]
_Stop = Annotated[str, Meta(min_length=1, max_length=200)]
_TokenId = Annotated[str, Meta(pattern=r"\A[0-9]{1,9}\Z")]


class _Function(Struct):
    name: str
    arguments: str


class _ToolCall(Struct):
    function: _Function
    id: str = ""


class _Message(Struct):
    role: Literal["system", "developer", "user", "assistant", "tool"]
    content: str | list[dict[str, Any]] | None = None
    name: str | None = None
    tool_calls: list[_ToolCall] | None = None
    tool_call_id: str | None = None
    function_call: Any = None
    audio: Any = None


class _StreamOptions(Struct):
    include_usage: bool = False


class _TemplateOptions(Struct, forbid_unknown_fields=True):
    enable_thinking: bool


class ChatRequest(Struct):
    messages: Annotated[list[_Message], Meta(min_length=1)]
    model: str = ""
    stream: bool = False
    stream_options: _StreamOptions | None = None
    max_tokens: _Tokens | None = None
    max_completion_tokens: _Tokens | None = None
    temperature: Annotated[float, Meta(ge=0, le=2)] | None = None
    top_p: Annotated[float, Meta(ge=0, le=1)] | None = None
    seed: Annotated[int, Meta(ge=-(1 << 63), le=MAX_SEED)] | None = None
    stop: _Stop | Annotated[list[_Stop], Meta(max_length=16)] = []
    logit_bias: dict[_TokenId, Annotated[float, Meta(ge=-100, le=100)]] = {}
    tools: list[dict[str, Any]] = []
    tool_choice: Any = "auto"
    chat_template_kwargs: _TemplateOptions | None = None

    @property
    def stops(self) -> list[str]:
        return [self.stop] if isinstance(self.stop, str) else self.stop

    @property
    def most_tokens(self) -> int | None:
        return self.max_completion_tokens or self.max_tokens

    @property
    def offered_tools(self) -> list[dict[str, Any]]:
        return self.tools if self.tool_choice == "auto" else []

    @property
    def template_options(self) -> dict[str, bool]:
        options = self.chat_template_kwargs
        return {} if options is None else {"enable_thinking": options.enable_thinking}


def read_chat(fields: dict[str, Any]) -> ChatRequest:
    """Raises BadParam for everything that is wrong whatever the model is."""
    for name, neutral in _NEUTRAL.items():
        if name in fields and fields[name] not in neutral:
            raise unsupported(name, f"leave it out, or send {json.dumps(neutral[0])}")
    others = {name: v for name, v in fields.items() if name not in _NEUTRAL and name not in _LABELS}
    asked = convert(others, ChatRequest)
    if asked.tool_choice not in ("auto", "none"):
        raise unsupported("tool_choice", 'it can\'t be forced to call a tool, so send "auto"')
    for tool in asked.tools:
        match tool:
            case {"type": "function", "function": {"name": str()}}:
                pass
            case _:
                raise BadParam("tools", "each tool has to be a function with a name")
    write_messages(asked)
    return asked


def write_messages(asked: ChatRequest) -> list[dict[str, Any]]:
    """Returns the messages as chat templates take them. Raises BadParam."""
    return [_write_message(each) for each in asked.messages]


def _write_message(message: _Message) -> dict[str, Any]:
    # The name of a tool repeats what its call says.
    unused = {"name": message.role != "tool" and message.name, "audio": message.audio}
    for name, value in (*unused.items(), ("function_call", message.function_call)):
        if value:
            raise BadParam("messages", f"this model doesn't support `{name}` in a message")
    role = "system" if message.role == "developer" else message.role
    if message.content is None and role != "assistant":
        raise BadParam("messages", f"a message with the role {role} needs `content`")
    found: dict[str, Any] = {"role": role, "content": _read_content(message.content or "")}
    if message.tool_calls:
        found["tool_calls"] = [*map(_write_call, message.tool_calls)]
    if message.tool_call_id is not None:
        found["tool_call_id"] = message.tool_call_id
    return found


def _read_content(content: str | list[dict[str, Any]]) -> str:
    if isinstance(content, str):
        return content
    texts = []
    for part in content:
        match part:
            case {"type": "text", "text": str(text)}:
                texts.append(text)
            case _:
                kind = str(part.get("type"))[:80]
                text = f"this model takes only parts of the type text, with a `text`, not {kind}"
                raise BadParam("messages", text)
    return "\n".join(texts)


def _write_call(call: _ToolCall) -> dict[str, Any]:
    try:
        arguments = json.loads(call.function.arguments)
    except (ValueError, RecursionError):
        arguments = None
    if not isinstance(arguments, dict):
        raise BadParam("messages", "the `arguments` of a tool call have to be a JSON object")
    function = {"name": call.function.name, "arguments": arguments}
    return {"id": call.id, "type": "function", "function": function}


def write_for_engine(asked: ChatRequest, max_tokens: int) -> dict[str, Any]:
    body: dict[str, Any] = {
        "messages": write_messages(asked),
        "max_tokens": max_tokens,
        "stream": asked.stream,
    }
    temperature = asked.temperature
    if temperature is not None and temperature < _MIN_TEMPERATURE:
        body["temperature"] = 0
    elif temperature is not None or asked.top_p is not None:
        # Otherwise a model whose default is greedy would ignore both.
        body["generation_config"] = json.dumps({"do_sample": True})
        body |= {"temperature": temperature, "top_p": asked.top_p}
    wants_usage = asked.stream_options is not None and asked.stream_options.include_usage
    options = {
        "stream_options": {"include_usage": True} if wants_usage else None,
        "stop": asked.stops,
        "logit_bias": asked.logit_bias,
        "tools": asked.offered_tools,
        "chat_template_kwargs": asked.template_options,
    }
    body |= {name: value for name, value in options.items() if value}
    # The engine would otherwise continue with the random numbers of the previous caller's seed.
    return {**body, "seed": make_up_seed() if asked.seed is None else asked.seed}
