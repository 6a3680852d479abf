"""A kernel with an engine executes this file when it starts. It leaves no names behind."""


def _add_hook() -> None:
    import sys

    from IPython import get_ipython

    def start_engine(*ignored: object) -> None:
        from grampus.tasks.engines.kernel import cluster_of

        if problem := cluster_of(get_ipython()).start():
            print(f"grampus: {problem}", file=sys.stderr)

    get_ipython().events.register("pre_run_cell", start_engine)


if __name__ == "__main__":
    _add_hook()
    del _add_hook
