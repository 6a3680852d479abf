"""The command line of a Grampus that adds checksums to its ledger without the usual delay."""

from grampus.cli.main import main
from grampus.server.maintenance import checksum_migration

if __name__ == "__main__":
    checksum_migration.DELAY_S = 0.0
    main()
