"""Parses torchrun's rendezvous options as torchrun does, with defaults from PET_ variables, and prints them."""

import argparse
import os

parser = argparse.ArgumentParser()
defaults = {
    "nnodes": "1:1", "nproc_per_node": "1", "node_rank": "0", "master_addr": "127.0.0.1", "master_port": "29500",
    "rdzv_backend": "static", "rdzv_endpoint": "",
}
for name, default in defaults.items():
    parser.add_argument("--" + name, default=os.environ.get("PET_" + name.upper(), default))
parser.add_argument("--standalone", action="store_true")
parser.add_argument("training_script")
print(*(f"{name}={value}" for name, value in vars(parser.parse_args()).items()))
