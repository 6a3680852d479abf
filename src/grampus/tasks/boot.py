# The first Python file that the process of an attempt runs. argv[1] is a folder from which grampus
# can be imported; it is missing when `python=` names another interpreter, which has its own
# grampus. argv[2] is a module to run instead of the runner, with the arguments after it.
#
# Such an interpreter may be old, and its grampus may be the previous release. So any Python 3 has
# to be able to compile this file, and it imports only what that release has too.
#
# multiprocessing runs this file again, as `__mp_main__` and with the argv of its parent, in each
# child process that is not forked. Nothing may happen then.
import atexit
import gc
import os
import sys


def run() -> int:
    # Python puts the folder of this file first in `sys.path`. Its package `http` would hide the one
    # of the standard library.
    if sys.path[:1] == [os.path.dirname(os.path.realpath(__file__))]:
        del sys.path[0]
    if len(sys.argv) > 1:
        # The worker's copy of grampus precedes the installation, which may have been replaced.
        is_copy = os.path.dirname(sys.argv[1]) == os.environ.get("_GRAMPUS_RELEASE")
        if sys.argv[1] not in sys.path:
            sys.path.insert(0 if is_copy else len(sys.path), sys.argv[1])
    if len(sys.argv) > 2:
        import runpy

        del sys.argv[:2]
        runpy.run_module(sys.argv[0], run_name="__main__", alter_sys=True)
        return 0
    gc.disable()  # These imports leave no garbage worth searching for.
    try:
        from grampus.tasks.runner import main
        from grampus.tasks.tracker import wait_for_tracker
    except (ImportError, SyntaxError) as error:
        version = "{}.{}".format(*sys.version_info[:2])
        sys.stderr.write(
            f"the interpreter {sys.executable} (Python {version}) cannot import grampus ({error}): "
            "install grampus in its environment (Python 3.11 or newer), or remove python= from the "
            "task\n"
        )
        return 1
    # Move their objects to the oldest generation. If they stayed frozen, whatever they refer to
    # might never be finalized.
    gc.freeze()
    gc.unfreeze()
    gc.enable()
    # atexit calls the function last that was registered first.
    atexit.register(wait_for_tracker)
    steps = os.environ.pop("_GRAMPUS_STEPS", "")  # For `reuse: run`, which excludes `python=`.
    if steps:
        from grampus.tasks.reuse.run.steps import serve as serve_steps

        return serve_steps(int(steps))
    # For a task with `reuse`: the descriptor of the connection to the shim, and the bundle.
    shim, _, bundle = os.environ.pop("GRAMPUS_REUSE", "").partition(":")
    if not shim:
        return main()
    from grampus.tasks.reuse.loop import serve

    if bundle:
        # As in `domain.definition.import_path`.
        names = os.environ.get("_GRAMPUS_IMPORT_PATH", ".").split(":")
        sys.path[:0] = [bundle if name == "." else f"{bundle}/{name}" for name in names]
    return serve(int(shim))


if __name__ == "__main__":
    sys.exit(run())
