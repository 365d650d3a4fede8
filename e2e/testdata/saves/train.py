"""Imitates distributed training with large saves, with one process on each node. SIGUSR1 requests a save.

Each step hashes the states of all ranks, so the result depends on every step of every rank. A restore fails unless all
blocks of all files, on all ranks, are of one save.
"""

import argparse
import hashlib
import json
import os
import signal
import socket
import sys
import time
from pathlib import Path

RANK = int(os.environ["NODE_RANK"])
RANKS = int(os.environ["GROUP_WORLD_SIZE"])
ATTEMPT = int(os.environ.get("GANGD_ATTEMPT", "1"))
DIRECTORY = Path(os.environ["GANGD_CHECKPOINT_DIR"])
MIB = 1 << 20
HEADER_BYTES = 128


def parse_args():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("control", type=Path, help="has the file 'journal'. Once it has 'hurry', steps take no time")
    parser.add_argument("--mib", type=int, default=1, help="size of each of a rank's files")
    parser.add_argument("--files", nargs="+", default=["state"], help="names of a rank's files")
    parser.add_argument("--file-seconds", type=float, default=0, help="pause before each file")
    parser.add_argument("--sharded", action="store_true", help="put the rank in the names, and restore the files of all ranks")
    parser.add_argument("--steps", type=int, default=10_000)
    parser.add_argument("--step-seconds", type=float, default=0.5)
    parser.add_argument("--exit-after-save", action="store_true", help="SIGTERM requests a save, and the program then exits")
    return parser.parse_args()


ARGS = parse_args()


def record(kind, **fields):
    event = {"kind": kind, "time": time.time(), "rank": RANK, "attempt": ATTEMPT} | fields
    with (ARGS.control / "journal").open("a") as journal:
        journal.write(json.dumps(event) + "\n")


class Group:
    """Connects all ranks to rank 0."""

    def __init__(self):
        address = (os.environ["MASTER_ADDR"], int(os.environ["MASTER_PORT"]))
        if RANK == 0:
            with socket.create_server(address) as server:
                self.peers = [server.accept()[0].makefile("rw") for _ in range(RANKS - 1)]
        else:
            self.peers = [self.connect(address).makefile("rw")]

    @staticmethod
    def connect(address):
        while True:
            try:
                return socket.create_connection(address)
            except ConnectionRefusedError:
                time.sleep(0.02)

    def send(self, value):
        for peer in self.peers:
            print(json.dumps(value), file=peer, flush=True)

    def receive(self):
        return [json.loads(peer.readline()) for peer in self.peers]

    def all_gather(self, value):
        if RANK != 0:
            self.send([RANK, value])
            return self.receive()[0]
        values = [value] + [theirs for _, theirs in sorted(self.receive())]
        self.send(values)
        return values


def paths_of(rank):
    return [DIRECTORY / (f"{name}-{rank}.bin" if ARGS.sharded else f"{name}.bin") for name in ARGS.files]


def save(step, state):
    """Write files in which each MiB begins with the name of the save and the rank's state."""
    record("saving", step=step)
    began = time.time()
    header = json.dumps([ATTEMPT, step, state]).encode().ljust(HEADER_BYTES)
    for path in paths_of(RANK):
        time.sleep(ARGS.file_seconds)
        block = header + os.urandom(MIB - HEADER_BYTES)
        with path.with_suffix(".tmp").open("wb") as file:
            for _ in range(ARGS.mib):
                file.write(block)
        path.with_suffix(".tmp").rename(path)
    record("saved", step=step, seconds=time.time() - began)


def headers_of(rank):
    """Return the distinct headers in a rank's files. A missing file counts as the state before the first step."""
    headers = set()
    for path in paths_of(rank):
        if not path.exists():
            headers.add((0, 0, ""))
            continue
        with path.open("rb") as file:
            for block in range(ARGS.mib):
                file.seek(block * MIB)
                headers.add(tuple(json.loads(file.read(HEADER_BYTES))))
    return headers


def restore(group):
    ranks = range(RANKS) if ARGS.sharded else [RANK]
    found = [header[:2] for rank in ranks for header in headers_of(rank)]
    saves = {tuple(name) for theirs in group.all_gather(found) for name in theirs}
    if len(saves) > 1:
        record("mixture")
        sys.exit(f"restored files of several saves, by attempt and step: {sorted(saves)}")
    _, step, state = headers_of(RANK).pop()
    return step, state


def main():
    requests = []
    signal.signal(signal.SIGTERM if ARGS.exit_after_save else signal.SIGUSR1, lambda *_: requests.append(True))
    group = Group()
    start, state = restore(group)
    record("start", step=start)
    for step in range(start + 1, ARGS.steps + 1):
        if not (ARGS.control / "hurry").exists():
            time.sleep(ARGS.step_seconds)
            record("step", step=step)
        states, requested = zip(*group.all_gather([state, bool(requests)]), strict=True)
        state = hashlib.sha256(repr((RANK, step, states)).encode()).hexdigest()
        if any(requested):
            requests.clear()
            save(step, state)
            if ARGS.exit_after_save:
                return
    Path(os.environ["GANGD_OUTPUT_DIR"], f"result-{RANK}").write_text(state)


if __name__ == "__main__":
    main()
