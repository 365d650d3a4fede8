"""Adapts the process with which DeepSpeed starts one node's workers, so that they stay on the gang's GPUs.

That process replaces CUDA_VISIBLE_DEVICES with the host file's slots, which count from 0. The gang may have other GPUs.
"""

from __future__ import annotations

import base64
import json

from .gang import visible_gpus
from .options import Options

MARKER = "world_info"


def adapt(options: Options) -> None:
    args = options.values
    slots_by_host = json.loads(base64.urlsafe_b64decode(args.world_info))
    host = list(slots_by_host)[args.node_rank]
    gpus = visible_gpus()
    if all(slot in range(len(gpus)) for slot in slots_by_host[host]):
        slots_by_host[host] = [gpus[slot] for slot in slots_by_host[host]]
        args.world_info = base64.urlsafe_b64encode(json.dumps(slots_by_host).encode()).decode()
