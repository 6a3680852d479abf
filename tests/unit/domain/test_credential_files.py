"""One list decides which files are neither sent nor kept, wherever they turn up."""

import io
import zipfile

import pytest

from grampus.domain.credential_files import find_credentials
from grampus.errors import InvalidInput
from grampus.sdk.checkout.file_rule import FileRule
from grampus.sdk.loading.load import load
from grampus.tasks.notebook.working_copy.places import list_upload
from grampus.tasks.notebook.working_copy.rules import conflict_name, why_never_sent
from grampus.tasks.tracking.file_archive import Source, describe, pack
from grampus.worker.staging.job_files import JobFiles

#: Each file, and the part of its path that is named when it is left out.
CREDENTIALS = {
    ".env": ".env", "app/.env.prod": "app/.env.prod", "app/.ENV": "app/.ENV",
    "app/.netrc": "app/.netrc", "app/.git-credentials": "app/.git-credentials",
    "app/.ssh/id_rsa": "app/.ssh", "app/.git/config": "app/.git",
    "app/.streamlit/secrets.toml": "app/.streamlit/secrets.toml",
    "app/.docker/config.json": "app/.docker/config.json",
    "app/.config/gh/hosts.yml": "app/.config/gh", "app/.hub/token": "app/.hub/token",
    "app/.hub/stored_tokens": "app/.hub/stored_tokens", "app/.env~": "app/.env~",
}  # fmt: skip
HARMLESS = ["app/token", "app/secrets.py", "app/config.json", "app/.env.example", "app/.hydra/a"]


@pytest.fixture
def folder(tmp_path):
    for name in (*CREDENTIALS, *HARMLESS):
        (tmp_path / name).parent.mkdir(parents=True, exist_ok=True)
        (tmp_path / name).write_text("PASSWORD=1")
    return tmp_path


def test_the_list():
    assert {name: find_credentials(name) for name in CREDENTIALS} == CREDENTIALS
    assert not any(map(find_credentials, [*HARMLESS, "../token", "./secrets.py"]))


def test_a_project_sends_none(folder):
    assert FileRule(folder).select(["*"]).sizes.keys().isdisjoint(CREDENTIALS)


def load_single_file(folder, command, include=()):
    text = f"workflow: w\ninclude: {list(include)}\ntasks: {{a: {{shell: {command}}}}}"
    (folder / "w.yaml").write_text(text)
    (loaded,) = load(folder / "w.yaml")
    sent = zipfile.ZipFile(io.BytesIO(loaded.bundle)).namelist() if loaded.bundle else []
    return sent, " ".join(note.message for note in loaded.notes)


@pytest.mark.parametrize("name", CREDENTIALS)
def test_a_single_file_sends_one_only_if_include_names_it(folder, name):
    if name.startswith(".git/"):  # Commands often name it, and do without it.
        assert load_single_file(folder, f". ./{name}")[0] == []
    else:
        with pytest.raises(InvalidInput, match="grampus secret put"):
            load_single_file(folder, f". ./{name}")
    assert load_single_file(folder, f". ./{name}", [name]) == ([name], "")


def test_a_single_file_sends_none_by_a_wildcard_or_a_link(folder):
    (folder / "settings").symlink_to("app/.netrc")
    sent, _ = load_single_file(folder, "cat settings", ["*", "app/*"])
    assert {*CREDENTIALS, "settings"}.isdisjoint(sent)
    assert "app/token" in sent


def kept_by_job(folder, *patterns):
    extras, withheld = [], []
    if not patterns:
        extras, withheld = JobFiles(10_000, str(folder), "", False).select("", False, "")
    source, archive = Source(str(folder), patterns, withholds_credentials=True), io.BytesIO()
    left_out = pack([source], archive, extras=extras).left_out + withheld
    assert all("--files" in describe([each]) for each in left_out)
    return set(zipfile.ZipFile(archive).namelist()), {each.name for each in left_out}


def test_a_job_keeps_none_and_names_them(folder):
    assert kept_by_job(folder) == (set(HARMLESS), set(CREDENTIALS.values()))


@pytest.mark.parametrize("pattern", ["app", "./app/", "*"])
def test_a_job_keeps_none_from_a_folder_in_files(folder, pattern):
    assert kept_by_job(folder, pattern) == (set(HARMLESS), set(CREDENTIALS.values()) - {".env"})


def test_a_job_keeps_those_that_files_names(folder):
    kept, left_out = kept_by_job(folder, "app", "app/.netrc", ".env")
    assert kept - set(HARMLESS) == {".env", "app/.netrc"}
    assert "app/.netrc" not in left_out


def test_a_checkpoint_folder_gives_none_away(folder):
    extras, _ = JobFiles(10_000, "", str(folder), False).select("", False, "")
    assert len(extras) == len(HARMLESS)


def test_a_working_copy_saves_none_and_names_them(folder):
    upload = list_upload(folder)
    assert {path for path, _ in upload.files} == set(HARMLESS)
    assert {each.path for each in upload.kept} == CREDENTIALS.keys() - {"app/.git/config"}


@pytest.mark.parametrize("name", CREDENTIALS)
def test_the_conflict_file_of_one_is_not_saved_either(name):
    beside = name.rpartition("/")[0]
    for number in (1, 2):
        conflict = f"{beside}/{conflict_name(name, 'ann-lee', '1412', number)}"
        assert why_never_sent(conflict, 1)
