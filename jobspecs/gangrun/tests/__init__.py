"""Run these with pytest in the parent directory, using the interpreter that `.tools/python/provide gangrun` prints."""

import os
import pathlib

os.environ.update(HF_HUB_OFFLINE="1", GLOO_SOCKET_IFNAME="lo", OMP_NUM_THREADS="1", WAN_DEVICE="cpu",
                  PYTHONPATH=str(pathlib.Path(__file__).parents[1] / "src"))
