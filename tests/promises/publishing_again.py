"""What it does to publish the files again from which a recorded folder has its workflows."""


def check_versions(published, names, *, is_converted):
    """Unchanged files of the previous release make no new version. Those of older releases make
    one if the conversion has added options, or if today's loaders store more."""
    versions = {each.name: each.version for each in published}
    assert versions.keys() == set(names)
    assert set(versions.values()) <= ({1, 2} if is_converted else {1}), versions
