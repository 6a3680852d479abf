"""Values in the code that a shell command hands to another program."""

import pytest

from grampus.domain.templates.references import TemplateError
from grampus.domain.templates.values_in_code import check_values, find_receiver

HOSTILE = "a'\"; echo $((6*7))"
CODE = r"""
bash -o pipefail -c 'echo hello VALUE | cat'
/bin/sh -ec "echo VALUE"
bash -c -- 'echo "VALUE"'
cd /; sudo -u etl bash -lc "echo 'VALUE'" 2>&1
docker run --rm image sh -c 'cat > VALUE'
if true; then eval echo VALUE; fi
ssh -p 22 -tt host ls -l VALUE
su etl -c 'ls VALUE'
trap 'rm VALUE' EXIT
x="$(python3.11 -u -c "print('VALUE')")"
"$PYTHON" -c 'print(VALUE)'
perl -pe 'print "VALUE"'
node -e 'console.log("VALUE")'
PGUSER=a psql "$URL" -tAc "SELECT 'VALUE'"
psql --command="SELECT VALUE"
mysql -e"SELECT VALUE" shop
sqlite3 a.db "SELECT 'VALUE'"
awk -F , '$1 == "VALUE"' rows
sed -i 's/a/VALUE/' rows
echo "SELECT VALUE" | psql shop
bash <<< "echo VALUE"
bash --rcfile rc -c "echo VALUE"
echo "echo VALUE" | bash -s first
docker run --name mysql image mysql -e "SELECT VALUE"
docker run --entrypoint sh image -c "echo VALUE"
QUERY="SELECT VALUE"; psql -c "$QUERY"
"""
DATA = r"""
echo bash -c VALUE
bash run.sh -c VALUE
bash -c 'echo "$1"' _ VALUE
NAME=VALUE; export NAME; bash -c 'echo "$NAME"'
python -m train -c VALUE
uv run python train.py eval VALUE
python -c 'import sys' VALUE > VALUE
echo VALUE | python -c 'print(input())'
psql -v name=VALUE -f report.sql
awk -v name=VALUE '{print name}' VALUE
sed -e s/a/b/ VALUE
docker run --name mysql -e PASSWORD=VALUE mysql
docker run -u node -e NAME=VALUE -p VALUE image
grep -e node -e VALUE log
echo VALUE | python -mjson.tool
echo VALUE | psql --file=load.sql
ssh -i VALUE host uptime; echo VALUE
bash -c 'echo {{ params.v | raw }}'
"""


def check(command, value, expression="{{ params.v }}"):
    return check_values(command.replace("VALUE", expression), {"params": {"v": value}})


@pytest.mark.parametrize("expression", ["{{ params.v }}", "{{ params.v | trim }}"])
@pytest.mark.parametrize("command", CODE.strip().splitlines())
def test_only_plain_values_pass_into_code(command, expression):
    assert find_receiver(command.replace("VALUE", expression))
    for plain in ("north", "2026-01-02", -1.5):
        assert check(command, plain, expression) == []
    with pytest.raises(TemplateError, match=r"as code.*env"):
        check(command, HOSTILE, expression)


@pytest.mark.parametrize("command", DATA.strip().splitlines())
def test_arguments_take_any_value(command):
    assert check(command, HOSTILE) == []


@pytest.mark.parametrize(
    ("command", "value", "doubts"),
    [
        ("bash -c 'echo \"VALUE\"'", "O'Hara; sons", 0),
        ("psql -c \"SELECT 'VALUE'\"", "New York", 0),
        ("bash -c 'echo VALUE'", "नमस्ते€", 0),
        ("bash -c 'git show VALUE'", "HEAD^", 0),
        ("bash -c 'echo VALUE'", "ticket#12!", 0),
        ("psql -c \"SELECT 'VALUE'\"", "R&D (EU)", 0),
        ("psql -c \"SELECT 'VALUE'\"", "a\\", 1),
        ("psql -c \"COPY t TO PROGRAM 'VALUE'\"", "a & b", 1),
        ("bash -c 'find VALUE'", ". -delete", 1),
        ("bash -c VALUE", "a; b", 0),
        ("ssh host 'cd /; VALUE'", "uptime", 0),
        ("python -c \"print('VALUE')\"", "a?b=(1)&c=$5", 0),
        ("python -c \"print(f'VALUE')\"", "{a}", 1),
        ("python -c \"import os; os.system('ls VALUE')\"", "a & b", 1),
        ("python -c 'x = VALUE'", "True", 0),
        ("python -c 'x = VALUE'", "[1, 2]", 0),
        ("sed 's/a/VALUE/' rows", "O'Neil (EU)", 0),
        ("sed 's/a/VALUE/' rows", "R&D", 1),
        ("sed 's|a|VALUE|' rows", "a|b", 1),
        ("psql -c 'DELETE FROM t WHERE id = VALUE'", "id", 1),
        ("ruby -e 'puts \"VALUE\"'", "#{6*7}", 1),
    ],
)
def test_doubtful_values_are_reported(command, value, doubts):
    assert len(check(command, value)) == doubts


def test_a_value_is_followed_through_several_programs():
    with pytest.raises(TemplateError, match="psql"):
        check("ssh host 'psql -c \"SELECT VALUE\"'", "1; DROP TABLE t")
