"""Liveness analysis of a function's bytecode."""

from __future__ import annotations

import dis
import functools
from types import CodeType

JUMPS = {*dis.hasjrel, *dis.hasjabs}
VARIABLE_ACCESSES = {*dis.haslocal, *dis.hasfree}
NO_FALLTHROUGH = ("JUMP_FORWARD", "JUMP_BACKWARD", "JUMP_ABSOLUTE", "RETURN_VALUE", "RETURN_CONST", "RAISE_VARARGS", "RERAISE")


@functools.lru_cache(maxsize=64)
def live_variables(code: CodeType, offset: int) -> frozenset[str]:
    """Returns the variables that the code may read after the instruction at offset, before it assigns them.

    It does not follow exception handlers, or see reads through locals().
    """
    instructions = list(dis.get_instructions(code))
    index = {instruction.offset: i for i, instruction in enumerate(instructions)}
    live: list[frozenset[str]] = [frozenset()] * (len(instructions) + 1)  # before each instruction
    previous = None
    while live != previous:
        previous = list(live)
        for i, instruction in reversed(list(enumerate(instructions))):
            after = frozenset() if instruction.opname.startswith(NO_FALLTHROUGH) else live[i + 1]
            if instruction.opcode in JUMPS:
                after |= live[index[instruction.argval]]
            live[i] = _live_before(instruction, after)
    current = max(i for start, i in index.items() if start <= offset)  # offset may be in an inline cache
    return live[current].union(code.co_cellvars)  # any call may run a closure


def _live_before(instruction: dis.Instruction, live: frozenset[str]) -> frozenset[str]:
    if instruction.opcode not in VARIABLE_ACCESSES:
        return live
    # Since Python 3.13 an instruction may have two accesses, such as STORE_FAST_LOAD_FAST.
    names = instruction.argval if isinstance(instruction.argval, tuple) else (instruction.argval,)
    accesses = [word for word in instruction.opname.split("_") if word in ("LOAD", "STORE", "DELETE")]
    for access, name in reversed(list(zip(accesses, names))):
        live = live - {name} if access == "STORE" else live | {name}
    return live
