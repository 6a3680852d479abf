"""Every stored file keeps a copy while servers fail and are replaced as fast as they allow."""

import pytest

pytest.importorskip("grampus_raft", reason="the binding of Raft is not built")

from tests.simulation.play import Seeds, soaks
from tests.support.simulators.cluster.file_copies import MODULE, run_seed

pytestmark = pytest.mark.raft
SEEDS = Seeds(run_seed, MODULE)


def test_files_outlast_the_servers_that_had_them_first():
    seen = SEEDS.end_well([1])
    assert seen["files stored"] >= 10
    assert seen["servers given up"] >= 3


@soaks
def test_many_other_seeds_with_files():
    SEEDS.soak()
