"""Fine-tunes a small model that routes support tickets, and adds it to the registry.

Train a first version, and serve it:

    grampus submit --requires requirements.txt -- python train.py --epochs 2
    grampus model alias tickets prod 1
    grampus service apply tickets.yaml --wait

Train a second one. When you move the alias, it gets a quarter of the requests, and then all of them
unless it fails more often than the first. Send some from the service's page in `grampus console`.

    grampus submit --requires requirements.txt -- python train.py --epochs 6
    grampus model alias tickets prod 2
    grampus service show tickets
"""

import argparse
import random
import tempfile
from itertools import product

import torch
from transformers import AutoModelForSequenceClassification, AutoTokenizer

from grampus import Client

BASE = "sentence-transformers/all-MiniLM-L6-v2"
OPENINGS = ["Hello, {}.", "Please help: {}!", "Once again, {}.", "I'm writing because {}."]
PROBLEMS = {
    "billing": ["I was charged twice", "my invoice is wrong", "I need a refund", "my card failed"],
    "shipping": [
        "my parcel is late",
        "the box was damaged",
        "nothing arrived",
        "I want express",
    ],
    "account": ["I can't log in", "I lost my password", "my profile is locked", "2FA fails"],
}
LABELS = list(PROBLEMS)

parser = argparse.ArgumentParser()
parser.add_argument("--epochs", type=int, default=2)
epochs = parser.parse_args().epochs

random.seed(0)
torch.manual_seed(0)
tickets = [
    (opening.format(problem), LABELS.index(label))
    for label in LABELS
    for opening, problem in product(OPENINGS, PROBLEMS[label])
]
random.shuffle(tickets)
test, training = tickets[:8], tickets[8:]

tokenizer = AutoTokenizer.from_pretrained(BASE)
model = AutoModelForSequenceClassification.from_pretrained(BASE, id2label=dict(enumerate(LABELS)))


def encode(batch):
    texts, labels = zip(*batch, strict=True)
    inputs = tokenizer(list(texts), padding=True, return_tensors="pt")
    return {**inputs, "labels": torch.tensor(labels)}


optimizer = torch.optim.AdamW(model.parameters(), lr=1e-4)
model.train()
for epoch in range(epochs):
    for start in range(0, len(training), 8):
        loss = model(**encode(training[start : start + 8])).loss
        loss.backward()
        optimizer.step()
        optimizer.zero_grad()
    print(f"epoch {epoch + 1}: loss {loss.item():.3f}")

model.eval()
with torch.no_grad():
    metrics = {"test_loss": model(**encode(test)).loss.item()}

with tempfile.TemporaryDirectory() as folder, Client() as client:
    model.save_pretrained(folder)
    tokenizer.save_pretrained(folder)
    added = client.models.add("tickets", folder, alias="candidate", metrics=metrics)
print(f"added tickets@{added.version} with {metrics}")
