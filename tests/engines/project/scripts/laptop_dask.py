"""A script that was written for one machine."""

if __name__ == "__main__":
    import dask.bag
    import dask.dataframe as dd
    import neighbor
    from distributed import Client

    rows = dask.delayed(8_000).compute()
    groups = dask.bag.range(rows, 16).groupby(neighbor.weekday)
    client = Client(n_workers=4, threads_per_worker=1)
    print("grouped:", sum(len(group) for _, group in groups.compute()))
    frame = dd.from_dict({"id": range(rows)}, 16)
    print("shuffled:", len(frame.shuffle("id", shuffle_method="disk").compute()))
    client.restart()
    print("ranks:", sorted(client.run(neighbor.rank).values()))
