"""Tests the params that the annotations of a workflow function declare."""

from __future__ import annotations

import datetime
import enum
import uuid
from collections.abc import Sequence
from decimal import Decimal
from pathlib import Path
from typing import TYPE_CHECKING, Annotated, Any, Literal, NewType, Optional, TypedDict, Union

import msgspec
import pytest
from pydantic import BaseModel, Field, PositiveInt

from grampus import sleep, workflow
from grampus.domain.workflow import Param, Schema
from grampus.errors import InvalidInput
from grampus.sdk.loading.definition import check_params
from grampus.sdk.tracing.param_types import schema_of

if TYPE_CHECKING:
    from datetime import date


class Mode(enum.Enum):
    FULL = "full"
    DELTA = "delta"


class Size(enum.Enum):
    SMALL = (1, 2)
    LARGE = (3, 4)


class Right(enum.Flag):
    READ = enum.auto()
    WRITE = enum.auto()


class Row(TypedDict):
    id: int


User = NewType("User", int)
INT, TEXT, DATE = Schema("int"), Schema("str"), Schema("date")


@pytest.mark.parametrize(
    ("hint", "schema"),
    [
        (str, TEXT),
        (User, INT),
        (datetime.date, DATE),
        (datetime.datetime, Schema("datetime")),
        (Decimal, Schema("decimal")),
        (Path, TEXT),
        (uuid.UUID, TEXT),
        (Optional[str], Schema("str", nullable=True)),  # noqa: UP045
        (datetime.date | None, Schema("date", nullable=True)),
        (list[int] | None, Schema("list", INT, nullable=True)),
        (Union[int, str], Schema("json", any_of=(INT, TEXT))),  # noqa: UP007
        (int | str | None, Schema("json", nullable=True, any_of=(INT, TEXT))),
        (Path | str, TEXT),
        (Literal["full", "delta"], Schema("str", choices=("full", "delta"))),
        (Literal["full", None], Schema("str", nullable=True, choices=("full",))),
        (Literal[1, "a"], Schema("json", choices=(1, "a"))),
        (Mode, Schema("str", choices=("full", "delta"))),
        (Size, Schema("json", choices=([1, 2], [3, 4]))),
        (Right, INT),
        (list, Schema("list")),
        (list[str], Schema("list")),
        (list[Any], Schema("list")),
        (list[int], Schema("list", INT)),
        (list[datetime.date], Schema("list", DATE)),
        (Sequence[int], Schema("list", INT)),
        (set[Mode], Schema("list", Schema("str", choices=("full", "delta")))),
        (tuple, Schema("list")),
        (tuple[int, ...], Schema("list", INT)),
        (tuple[int, str], Schema("list", (INT, TEXT))),
        (dict, Schema("json")),
        (dict[str, Any], Schema("json")),
        (dict[str, Any] | None, Schema("json")),
        (dict[str, int], Schema("dict", INT)),
        (dict[int, str], Schema("json")),
        (Any, Schema("json")),
        (Row, Schema("json")),
        (None, Schema("json")),
    ],
)
def test_an_annotation_says_what_a_param_takes(hint: Any, schema: Schema) -> None:
    assert schema_of(hint) == schema


def test_annotations_may_be_text_and_name_what_is_there_for_type_checkers_only() -> None:
    @workflow
    def flow(
        day: date,
        days: list[date] | None,
        mode: Mode = Mode.FULL,
        folder: Path = Path("/data"),
        price: Decimal = Decimal("1.10"),
        at: datetime.datetime = datetime.datetime(2026, 1, 2, 3),
        region: str = None,  # type: ignore[assignment]  # noqa: RUF013
        rows: Annotated[int, "of a page"] = 10,
        odd: Nothing = 3,  # type: ignore[name-defined]  # noqa: F821
    ) -> None:
        sleep(1)

    found = flow.trace()
    assert found.problems == ()
    assert found.workflow.params == (
        Param("day", "date", required=True),
        Param("days", "list", required=True, items=DATE, nullable=True),
        Param("mode", "str", "full", choices=("full", "delta")),
        Param("folder", "str", "/data"),
        Param("price", "decimal", "1.10"),
        Param("at", "datetime", "2026-01-02T03:00:00"),
        Param("region", "str", nullable=True),
        Param("rows", "int", 10),
        Param("odd", "json", 3),
    )


class Limits(BaseModel):
    rows: PositiveInt = 10


def test_constraints_that_nothing_checks_get_a_warning() -> None:
    @workflow
    def flow(
        rows: Annotated[int, Field(ge=0, le=1000)],
        ids: list[PositiveInt] | None,
        code: Annotated[str, msgspec.Meta(pattern="^[A-Z]+$")],
        described: Annotated[int, Field(description="Rows of a page"), "a remark"],
        checked: Limits,
    ) -> None:
        sleep(1)

    found = flow.trace()
    assert found.problems == ()
    assert [each.field for each in found.notes] == ["params.rows", "params.ids", "params.code"]
    assert str(found.notes[0]).startswith("warning: ")
    assert "pydantic model" in found.notes[0].message


def test_without_an_annotation_the_default_says_the_type() -> None:
    @workflow
    def flow(  # type: ignore[no-untyped-def]
        a, b=2, c=None, d=Mode.FULL, e=datetime.date(2026, 1, 2), f=Path("x"), g=Decimal(1), h=(1,)
    ):
        sleep(1)

    assert flow.trace().workflow.params == (
        Param("a", required=True),
        Param("b", "int", 2),
        Param("c", "json"),
        Param("d", "str", "full"),
        Param("e", "date", "2026-01-02"),
        Param("f", "str", "x"),
        Param("g", "decimal", "1"),
        Param("h", "list", [1]),
    )


def test_what_a_client_is_given_is_checked_as_it_is_sent() -> None:
    @workflow
    def flow(day: datetime.date, mode: Mode, folder: Path) -> None:
        sleep(1)

    found = flow.trace().workflow
    day = datetime.date(2026, 1, 2)
    check_params(found, {"day": day, "mode": Mode.FULL, "folder": Path("/a")})
    with pytest.raises(InvalidInput, match="one of full, delta"):
        check_params(found, {"day": day, "mode": "all", "folder": "/a"})
