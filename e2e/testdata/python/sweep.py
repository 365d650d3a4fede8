"""The package's main case: a sweep, and the download of its best run. Its argument is the nodes' Python."""

import sys

import gangd

python = sys.argv[1]
runs = [gangd.run([python, "train.py", "--lr", lr], gpus=8, checkpoint=True) for lr in ("1e-4", "3e-4")]
best = min((run.wait() for run in runs), key=lambda run: float(run.read("loss.txt")))
best.download("results")

assert gangd.get("train") == best
assert [line.text for line in best.logs()] == ["training with 0.0003"]
assert best.read("checkpoint/model.pt") == "weights for 0.0003"
