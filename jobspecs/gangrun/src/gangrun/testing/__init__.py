"""Tests a runner without a cluster, in pytest or any other framework. A `Lane` starts the program and acts as its keeper.

    from gangrun.testing import Lane

    BOAT, FOX = {"prompt": "a boat", "steps": 8}, {"prompt": "a fox", "steps": 8}

    def test_runner():
        with Lane("runner.py", model_dir="my-model") as lane:
            lane.assert_resumes(BOAT)
            lane.assert_cancels(FOX, then=BOAT)

The program's output goes to the test's. It runs without parking and without a node's isolation.
"""

from .lane import Lane
from .results import Checkpoint, Result, RunFailed
from .weights import checksum

__all__ = ["Lane", "Result", "Checkpoint", "RunFailed", "checksum"]
