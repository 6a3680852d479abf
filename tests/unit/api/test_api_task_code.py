"""Which edits count as changes to a task's code."""

import asyncio
import io
import zipfile

import pytest

from grampus.api.definitions.code import Code
from grampus.api.reruns.task_code import TaskCode
from grampus.domain.workflow import Python, Shell, Task

FILES = {
    "shop/flow.py": """
import shop.fees
import shop.fees as costs
from . import rates
from .rates import VAT as TAX

def by_name(): return TAX
def by_module(): return rates.VAT
def by_path(): return shop.fees.fee()
def by_alias(): return costs.fee()
def inside():
    from shop.fees import fee
    return fee()
def unrelated(): return rates.OTHER
""",
    "shop/fees.py": "from shop.rates import VAT\ndef fee(): return VAT",
    "shop/rates.py": "VAT = 1.19\nOTHER = 2",
    "bin/gross.sh": "echo 1.19",
    "bin/send.sh": "send",
}


def code_of(task, files):
    with zipfile.ZipFile(file := io.BytesIO(), "w") as archive:
        for name, text in files.items():
            archive.writestr(name, text)
    return asyncio.run(TaskCode(Code(file)).in_files(task))


@pytest.mark.parametrize(
    ("task", "is_changed"),
    [
        *(
            (Task("t", Python(f"shop.flow:{name}")), name != "unrelated")
            for name in ("by_name", "by_module", "by_path", "by_alias", "inside", "unrelated")
        ),
        (Task("t", Shell("./bin/gross.sh {{ tick.date }}")), True),
        (Task("t", Shell("sh 'gross.sh'; date"), cwd="bin"), True),
        (Task("t", Shell("./bin/send.sh")), False),
    ],
)
def test_an_edit_counts_for_the_tasks_that_name_it(task, is_changed):
    edited = {name: text.replace("1.19", "1.21") for name, text in FILES.items()}
    assert (code_of(task, FILES) != code_of(task, edited)) == is_changed
