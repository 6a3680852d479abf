"""Generated workflows give the same results, logs and files with and without `reuse: run`, wherever
their process is killed. `make soak` runs many more of them."""

import io
import random

import pytest

from tests.acceptance.sharing import EMPTY, open_user
from tests.support.examples import examples

TOP = """\
def die(step):
    if not (OUTSIDE / step).exists():
        (OUTSIDE / step).touch()
        os.kill(os.getpid(), 9)
def look():
    paths = (x for x in Path().rglob("*.txt") if x.is_file())
    files = {str(path): path.read_text() for path in sorted(paths)}
    return [files, os.getenv("LEFT"), os.umask(0o22), HERE.samefile("."), random.random()]
def append(path, text):
    with open(HERE / path, "a") as file:
        file.write(text)
random.seed(5)
"""
#: `{file}` is a file that the step keeps, or that is in the dataset which it writes.
HARMLESS = [
    "print('out {n}', end='')",
    "print('err {n}', file=sys.stderr)",
    "subprocess.run(['echo', 'child {n}'])",
    "import warnings; warnings.warn_explicit('odd', UserWarning, 'flow', 1)",
    "os.environ['LEFT'] = '{n}'; os.umask(0o77)",
    "os.chdir('/')",
    "random.seed({n})",
    "x and x.clear()",
    "append('{file}', '{n}')",
    "append('given.txt', '{n}')",
    "(HERE / 'left{n}').mkdir(exist_ok=True); append('left{n}/a.txt', '{n}')",
]
UNSAVED = [
    "atexit.register(append, '{file}', 'exit')",
    "threading.Timer(0.05, append, ('{file}', 'thread')).start()",
    "sys.file = open(HERE / '{file}', 'a'); sys.file.write('open')",
]


def generate(seed, *, kills):
    rng, steps = random.Random(seed), []
    uses = rng.choice([["writes"], ["writes", "reads"], ["writes", "reads", ""], [""]])
    for at in range(7):
        use = rng.choice(uses) if at else uses[0]
        lines = rng.choices(HARMLESS, k=4) + rng.choices(UNSAVED, k=rng.random() < 0.15)
        file = "data/rows.txt" if use == "writes" else "kept.txt"
        lines = [line.format(n=rng.randrange(100), file=file) for line in lines]
        lines = ["seen = [x and x[1], look()]", f"append('kept.txt', '{at}')", *lines]
        if rng.random() < 0.25:
            death = rng.choice([f"die('{at}')"] * 3 + [f"atexit.register(die, '{at}')"])
            lines.insert(rng.randint(0, len(lines)), death if kills else "pass")
        options = {"files": ["kept.txt"], "retry": {"max": 1, "delay": "10ms"}}
        if use:
            options[use] = {"DATA": "data"}
        if rng.random() < 0.1:
            options["reuse"] = False
        steps.append(("\n".join([*lines, "return seen"]), options))
    return steps


def observe(chain):
    found = []
    for name, result in zip(chain.names, chain.results(), strict=True):
        chain.client.download_file(chain.run, name, "kept.txt", kept := io.BytesIO())
        found.append((result, chain.log(name), chain.log(name, "stderr"), kept.getvalue()))
    return found


@pytest.fixture(scope="module", params=["auto", "subreaper"])
def user(request, tmp_path_factory):
    with open_user(tmp_path_factory.mktemp("parity"), request.param) as user:
        yield user


MORE = [pytest.param(2 + n, marks=pytest.mark.more_seeds) for n in range(examples(3))]


@pytest.mark.rotates("user")
@pytest.mark.parametrize("seed", [1, *MORE])
def test_sharing_and_kills_change_nothing(user, seed):
    separate = user.start(*generate(seed, kills=False), top=TOP, reuse=False)
    shared = user.run(*generate(seed, kills=True), top=TOP, preload=EMPTY if seed % 2 else "")
    assert observe(shared) == observe(separate.wait())
    if seed == 1:
        assert any(shared.counts())
        assert any(shared.outside.iterdir()), "no process was killed"
