"""A script that was written for one machine."""

from pathlib import Path

if __name__ == "__main__":
    import neighbor
    import ray

    @ray.remote
    def write():
        Path(f"part-{neighbor.rank()}").touch()

    ray.init(num_cpus=4, runtime_env={"working_dir": "."})
    hosts = [{f"node:{node['NodeManagerAddress']}": 0.1} for node in ray.nodes()]
    ray.get([write.options(resources=each).remote() for each in hosts])
    print("written:", sorted(map(str, Path().glob("part-*"))))
    try:
        ray.get(write.options(num_gpus=1).remote(), timeout=120)
    except ray.exceptions.TaskUnschedulableError:
        print("no node fits")
