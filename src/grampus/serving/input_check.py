"""Compares the inputs of a request with the signature of the model, before they are computed.

A wrong request would make the model fail, and the failure would count against its version. So the
request is refused, and the answer says which inputs the model takes.
"""

from __future__ import annotations

from collections.abc import Callable, Collection, Hashable

from grampus.domain.model import Signature, Tensor
from grampus.serving.refusal import Refusal
from grampus.tasks.models.model import Model
from grampus.tasks.models.table_model import TableModel
from grampus.tasks.models.tensors import DTYPES, Array, check_rows, check_tensors
from grampus.tasks.wrong_input import WrongInput


class InputCheck:
    def __init__(
        self,
        signature: Signature | None,
        *,
        any_rows: bool = False,
        optional: Collection[str] = (),
        select: Callable[[dict[str, Array]], dict[str, Array]] | None = None,
        has_rows: bool = False,
    ) -> None:
        """`any_rows` is `Model.checks_shapes`, and `optional` is `Model.optional_inputs`.
        `select` is `TableModel.select`. `has_rows` allows batches without a signature."""
        self._has_rows = has_rows
        self._select = select
        self._optional = optional
        self._signature = signature
        self._any_rows = any_rows
        self.tensors = () if signature is None else signature.inputs
        #: Name, type and dimensions after the first one of each input; None if the signature allows
        #: more than one type or shape.
        self._exact: list[tuple[str, object, tuple[int, ...]]] | None = None
        if self.tensors and all(map(_is_exact, self.tensors)):
            self._exact = [(t.name, DTYPES[t.datatype], t.shape[1:]) for t in self.tensors]

    @classmethod
    def of(cls, model: Model) -> InputCheck:
        return cls(
            model.signature,
            any_rows=model.checks_shapes,
            optional=model.optional_inputs,
            select=model.select if isinstance(model, TableModel) and model.takes_columns else None,
            has_rows=isinstance(model, TableModel) and model.knows_its_types,
        )

    def check(self, inputs: dict[str, Array]) -> tuple[int, Hashable]:
        """Returns the number of rows, and a value that is equal for requests that can be computed
        in one batch. The value is None if the request has to be computed alone. Raises Refusal."""
        if self._exact is not None and len(inputs) == len(self._exact):
            # Most requests are valid, and for them this check is faster than the complete one.
            rows = -1
            for name, dtype, shape in self._exact:
                found = inputs.get(name)
                if found is None or found.dtype != dtype or found.shape[1:] != shape:
                    break
                if not found.ndim or (rows >= 0 and len(found) != rows):
                    break
                rows = len(found)
            else:
                return rows, ()
        return self._check_all(inputs)

    def _check_all(self, inputs: dict[str, Array]) -> tuple[int, Hashable]:
        if self._select is not None:
            try:
                selected = self._select(inputs)
            except WrongInput as error:
                raise Refusal(400, str(error)) from None
            inputs.clear()
            inputs.update(selected)
        for name, value in inputs.items():
            if not value.ndim and not self._any_rows:
                text = f"the input {name!r} has to be a list with a value for each row"
                raise Refusal(400, text)
        for tensor in self.tensors:
            found = inputs.get(tensor.name)
            # Some clients send a column as a matrix with one column.
            if found is not None and len(tensor.shape) == 1 and found.shape[1:] == (1,):
                inputs[tensor.name] = found.reshape(-1)
        try:
            check_tensors(self._signature, inputs, self._optional)
            if not self._any_rows:
                check_rows(self._signature, inputs)
        except WrongInput as error:
            raise Refusal(400, str(error)) from None
        rows = {len(found) if found.ndim else -1 for found in inputs.values()}
        if len(rows) != 1 or min(rows) < 0:
            return 0, None
        if self._signature is None and not (self._has_rows and min(rows)):
            return 0, None
        if any(tensor.shape and tensor.shape[0] != -1 for tensor in self.tensors):
            return 0, None
        if self._any_rows and not all(tensor.shape for tensor in self.tensors):
            return 0, None
        return rows.pop(), tuple(
            (name, found.dtype, found.shape[1:]) for name, found in sorted(inputs.items())
        )


def _is_exact(tensor: Tensor) -> bool:
    return tensor.datatype in DTYPES and tensor.shape[:1] == (-1,) and -1 not in tensor.shape[1:]
