"""Packs values as a checkpoint does, changes the originals, and compares what is read with copies of what was given."""

import copy
import math
import random
import sys

from gangrun._checkpoint import shard

try:
    import numpy
except ImportError:
    numpy = None
import torch

path = sys.argv[1]
values = {
    "plain": [None, True, 0, -(1 << 70), 0.1, -0.0, math.inf, "ä\n", []],
    "nested": {"a": (1, [2, {3: (), None: "x"}])},
    "bytes": b"\0\xff" * 33,
    "rng": random.getstate(),
}
if hasattr(torch, "arange"):  # the imitation has no tensors
    numbers = torch.arange(-6, 6).reshape(3, 4)
    for name in ("bfloat16", "float16", "float32", "float64", "int8", "uint8", "int64", "bool", "complex64"):
        values[name] = numbers.to(getattr(torch, name))
    values.update(transposed=numbers.t(), part=numbers[1:, ::2], empty=torch.empty(0, 3), single=torch.tensor(7))
    values.update(expanded=numbers[:1].expand(3, 4), channels_last=torch.rand(1, 2, 3, 4).to(memory_format=torch.channels_last))
    values.update(type=torch.bfloat16, device=torch.device("cpu"), generator=torch.Generator().get_state())
if numpy:
    values.update(array=numpy.arange(6.0).reshape(2, 3).T, scalar=numpy.float32(0.1), words=numpy.array(["a", "bc"]))


def same(a, b):
    if type(a) is not type(b):
        return False
    if isinstance(a, (list, tuple)):
        return len(a) == len(b) and all(map(same, a, b))
    if isinstance(a, dict):
        return list(a) == list(b) and all(same(a[k], b[k]) for k in a)
    if isinstance(a, torch.Tensor):
        return a.dtype == b.dtype and a.shape == b.shape and torch.equal(a, b) and a.clone().stride() == b.stride()
    if numpy and isinstance(a, numpy.ndarray):
        return a.dtype == b.dtype and a.shape == b.shape and (a == b).all()
    return a == b and repr(a) == repr(b)


want = copy.deepcopy(values)
parts, size = shard.pack_shard({"step": 1, "rank": 0}, values)
for value in values.values():  # the next step, while the shard is being written
    if isinstance(value, torch.Tensor):
        value.zero_()
    elif numpy and isinstance(value, numpy.ndarray):
        value[:] = value.flat[0]
    elif isinstance(value, list):
        value.clear()
digest = shard.write_synced(path, parts)
header, got = shard.read_shard({"rank": 0, "path": path, "bytes": size, "sha256": digest})
wrong = [name for name in want if not same(want[name], got[name])]
if wrong or list(got) != list(want):
    sys.exit(f"these came back otherwise: {wrong}")
try:
    shard.pack_shard({}, {"solver": {"noise": object()}})
    sys.exit("an object was packed")
except TypeError as e:
    if str(e) != 'state "solver": a checkpoint cannot hold a builtins.object':
        sys.exit(f"an object is refused so: {e}")
print(len(want), "values")
