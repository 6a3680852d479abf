"""The versions of Airflow and Python on which DAGs can run."""

from __future__ import annotations

#: Grampus calls private parts of Airflow's library, so each minor version has to be tested.
TESTED_VERSIONS = ("2.9", "2.10", "2.11", "3.1", "3.2", "3.3")
#: For projects that pin no version, by the version that their files were written for. The newest
#: providers for 2.10 are from the time of Airflow 2, while those for 2.11 follow Airflow 3.
DEFAULT_REQUIREMENTS = {2: "apache-airflow~=2.10.5", 3: "apache-airflow~=3.3.2"}
#: The newest Python that each version supports, where Grampus supports a newer one.
NEWEST_PYTHON = {"2.9": (3, 12), "2.10": (3, 12), "2.11": (3, 12), "3.1": (3, 13)}
#: Airflow 2 sets no upper bound on these libraries, and fails with their newer releases.
LIMITS_OF_2 = ("cryptography<51",)
#: A newer pandas takes the SQLAlchemy of Airflow 2 for a plain connection, and `to_sql` fails.
PANDAS_OF_2 = "pandas<2.2,>=2.1.2"
#: The limit only applies if the project allows these versions, which fit each other.
WITH_PANDAS_OF_2 = {"pandas": "2.1.4", "numpy": "1.26.4"}
#: The file in a bundle that has the pins, the constraints and the minor version of Airflow.
GENERATED = ".airflow/pyproject.toml"
#: For each older version that can be captured, the nearest one that works.
_SUCCESSORS = {"2.7": "2.9.3", "2.8": "2.9.3", "3.0": "3.1.8"}
_SUPPORTED = "2.9 to 2.11, and 3.1 to 3.3"


def minor_of(version: str) -> str:
    return ".".join(version.split(".")[:2])


def successor_of(version: str) -> str | None:
    return _SUCCESSORS.get(minor_of(version))


def why_unsupported(library: str, written_for: int, accepts_untested: bool) -> str:
    """Returns why files can't run on this version of Airflow, with the fix, or ""."""
    minor, found = minor_of(library), f"your requirements install Airflow {library}"
    if library.startswith("2.") and written_for == 3:
        return f"{found}, but airflow.yaml says `airflow: 3`: change that to `airflow: 2`"
    if library.startswith("3.") and written_for == 2:
        return (
            f"{found}, but airflow.yaml says `airflow: 2`: pin the version of Airflow 2 that you"
            " use, or change that to `airflow: 3`, and deploy again"
        )
    if successor := successor_of(library):
        return (
            f"{found}, but Grampus supports {_SUPPORTED}: pin apache-airflow=={successor} and"
            " packages that fit it, or let `grampus import airflow` choose them from a capture"
        )
    if minor not in TESTED_VERSIONS and not library.startswith("3."):
        nearest = "2.9.3" if library.startswith(("1.", "2.")) else f"{TESTED_VERSIONS[-1]}.*"
        return f"{found}, but Grampus supports {_SUPPORTED}: pin apache-airflow=={nearest}"
    if minor not in TESTED_VERSIONS and not accepts_untested:
        anyway = "or add `accept: [untested_version]` to airflow.yaml"
        return f"{found}, but Grampus is tested with {_SUPPORTED}: pin one of those, {anyway}"
    return ""


def why_wrong_python(library: str, python: tuple[int, int]) -> str:
    """Returns why this version of Airflow can't run on that Python, with the fix, or ""."""
    newest = NEWEST_PYTHON.get(minor_of(library), python)
    if python <= newest:
        return ""
    wanted, found = "{}.{}".format(*newest), "{}.{}".format(*python)
    return (
        f"Airflow {library} supports Python up to {wanted}, but this worker runs it with {found}:"
        f" install Grampus on your workers with Python {wanted}"
    )
