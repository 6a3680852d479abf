from grampus import task, workflow


@task
def score(depth: int) -> int:
    if depth == 1:
        raise ValueError("too shallow")
    return depth * 10


@workflow(dynamic=True)
def tune(goal: int):
    for depth in range(1, 10):
        try:
            if score(depth) >= goal:
                return depth
        except ValueError as error:
            print(f"skipping depth {depth}: {error}")
    raise RuntimeError("no depth is good enough")
