"""Tests with real PyTorch and diffusers. Run `python -m unittest` in the parent directory."""

import os

os.environ.update(HF_HUB_OFFLINE="1", GLOO_SOCKET_IFNAME="lo", OMP_NUM_THREADS="1", WAN_DEVICE="cpu")
