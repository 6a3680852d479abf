"""The stored form of a dataset's versions, for workers, servers and clients. See DESIGN.md.

`index.read_index` opens a version, `commit.commit` makes one of a folder, `restore.restore` makes a
folder equal to one, and `restore.read_file` reads one of its files. All of them block.
"""
