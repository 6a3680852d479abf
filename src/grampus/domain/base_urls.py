"""Tells the client of an API that Grampus imitates which base URL it should have used."""

from __future__ import annotations

import re
from typing import NamedTuple

from grampus.domain.tracking.mlflow_address import MLFLOW_PATH

#: What people put after the port: parts of the right base URL or of another one, or a whole route.
_PARTS = r"api|v1|v2|mlflow|openai|services/[\w-]+|chat/completions|embeddings|rerank"
_PARTS += r"|invocations|models(?:/[\w-]+(?:/versions/\d+)?)?|infer"
_BASE = rf"(?P<base>(?:/+(?:{_PARTS})){{0,6}}?/?)"


class ImitatedApi(NamedTuple):
    #: Matches the whole path of a request, with any base.
    paths: re.Pattern[str]
    is_at_gateway: bool
    #: The bases under which its port answers.
    bases: tuple[str, ...]
    #: `{url}` is the address of that port.
    advice: str
    is_openai: bool = False

    def explain(self, url: str | None) -> str:
        if url:
            return f"the base URL is wrong: {self.advice.format(url=url)}"
        port = 8472 if self.is_at_gateway else 8470
        return f"{self.explain(f'http://HOST:{port}')} (if the server has its default ports)"


def _below_base(paths: str) -> re.Pattern[str]:
    return re.compile(f"{_BASE}/(?:{paths})/?")


#: The first match counts.
_APIS = (
    ImitatedApi(
        _below_base(r"api/[23]\.0/mlflow.*"),
        is_at_gateway=False,
        bases=(MLFLOW_PATH,),
        advice=f"set MLFLOW_TRACKING_URI to {{url}}{MLFLOW_PATH}",
    ),
    ImitatedApi(
        _below_base("dags(?:/.*)?|assets(?:/events)?|datasets/events"),
        is_at_gateway=False,
        bases=("/api/v1", "/api/v2"),
        advice="give Airflow 3's client {url} and Airflow 2's {url}/api/v1",
    ),
    ImitatedApi(
        _below_base("auth/token"),
        is_at_gateway=False,
        bases=("",),
        advice="log in at {url}/auth/token",
    ),
    ImitatedApi(
        # If another route follows, this one is a part of the base.
        _below_base("v2/(?:models|health|repository)(?!/.+/(?:v2|infer)/.)/.+"),
        is_at_gateway=True,
        bases=("",),
        advice="give KServe's or Triton's client {url}",
    ),
    ImitatedApi(
        _below_base("rerank"),
        is_at_gateway=True,
        bases=("/v1", "/v2"),
        advice="give Cohere's client {url} or post to {url}/v1/rerank",
    ),
    ImitatedApi(
        _below_base("(?:chat/)?completions|responses|embeddings|models(?:/[^/]+)?"),
        is_at_gateway=True,
        bases=("/v1",),
        advice="give OpenAI's client {url}/v1",
        is_openai=True,
    ),
    ImitatedApi(
        _below_base("invocations"),
        is_at_gateway=True,
        bases=(),
        advice="post to {url}/services/NAME/invocations",
    ),
)


def is_from_openai(path: str) -> bool:
    """Returns True for a path of OpenAI's client, which only shows errors in OpenAI's format."""
    return next((api.is_openai for api in _APIS if api.paths.fullmatch(path)), False)


def openai_error(status: int, text: str, code: str | None = None) -> dict[str, str | None]:
    kind = "invalid_request_error" if status < 500 else "server_error"
    return {"message": text, "type": kind, "param": None, "code": code}


def find_misdirected(path: str, *, is_at_gateway: bool | None) -> ImitatedApi | None:
    """Returns the API that a path belongs to, if it has the wrong port or base. `is_at_gateway` is
    None at the port of the Workbench. The caller must rule out its own routes."""
    for api in _APIS:
        if found := api.paths.fullmatch(path):
            is_right = api.is_at_gateway == is_at_gateway and found["base"] in api.bases
            return None if is_right else api
    return None
