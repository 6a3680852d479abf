import pandas as pd

from grampus import task, workflow


@task
def extract() -> pd.DataFrame:
    return pd.DataFrame({"shop": ["Oslo", "Lisbon", "Oslo"], "amount": [12, 30, 8]})


@task
def total(orders: pd.DataFrame, shop: str) -> int:
    print(f"adding up {shop}")
    return int(orders.loc[orders["shop"] == shop, "amount"].sum())


@workflow
def shops(shop: str = "Lisbon"):
    total(extract(), shop)
