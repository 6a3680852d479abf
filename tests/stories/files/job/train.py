import sys
from pathlib import Path

from grampus import log_metric

loss = float(Path("start.txt").read_text())
for step in range(int(sys.argv[1])):
    loss /= 2
    log_metric("loss", loss, step=step)
Path("weights.txt").write_text(str(loss))
print(f"final loss {loss}")
