"""Stands for torch where it is not installed: tensors are lists of numbers."""

import random

bfloat16 = float32 = "a type"


class Tensor:
    """Nothing is one."""


class dtype:
    """Nothing is one."""


device = dtype


class OutOfMemoryError(RuntimeError):
    pass


class Generator(random.Random):
    def manual_seed(self, seed):
        self.seed(seed)
        return self

    def get_state(self):
        return self.getstate()

    def set_state(self, state):
        self.setstate(state)


_default = Generator(0)
get_rng_state, set_rng_state, manual_seed = _default.get_state, _default.set_state, _default.manual_seed


def tensor(values):
    return values


def randn(size, generator=None):
    return [(generator or _default).gauss(0, 1) for _ in range(size)]


class cuda:
    @staticmethod
    def is_available():
        return False

    is_initialized = is_available


class distributed:
    @staticmethod
    def init_process_group(backend):
        pass
