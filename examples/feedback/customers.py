"""Plays your application: it asks for rents, and later learns what the flats were let for."""

import tempfile
import time
from contextlib import suppress

import httpx
import numpy as np
import pandas as pd

from grampus import Client
from grampus.errors import NotFound

random = np.random.default_rng()
labels = []
with Client() as client, tempfile.TemporaryDirectory() as folder:
    service = client.service("rent")
    with httpx.Client(base_url=service.url, headers=service.headers()) as http:
        for _ in range(600):
            # These flats are larger than those in training, and cost a little more.
            flat = {"area": random.uniform(0.6, 1.6), "distance": random.uniform(0.2, 1.2)}
            response = http.post("invocations", json={"dataframe_records": [flat]})
            id = response.raise_for_status().headers["X-Request-Id"]
            labels.append({"id": id, "rent": 1.04 + 2 * flat["area"] - flat["distance"]})
            time.sleep(0.04)

    with suppress(NotFound):
        client.datasets.get("rent_labels", folder)
    pd.DataFrame(labels).to_parquet(f"{folder}/{id}.parquet")
    client.datasets.put("rent_labels", folder)
print(f"To see the first request, run: grampus service records rent {labels[0]['id']}")
