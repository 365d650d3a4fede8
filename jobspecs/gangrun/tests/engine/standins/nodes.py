"""The part of SGLang's stand-in that spans nodes, with the flags and checks of its server_args.py.

Each step needs every node's answer. As with NCCL, a node that has lost a peer neither exits nor reports it, but hangs.
"""

import asyncio
import hashlib
import socket
import sys
import time

import gpu


def _share(state, rank):
    return hashlib.sha256(f"{rank} {state}".encode()).hexdigest()


class Nodes:
    def __init__(self, gpus):
        self.count = int(gpu.flag("--nnodes")) if "--nnodes" in sys.argv else 1
        self.rank = int(gpu.flag("--node-rank")) if "--node-rank" in sys.argv else 0
        assert 0 <= self.rank < self.count and gpus % self.count == 0
        self.workers = {}
        if self.count > 1:
            host, port = gpu.flag("--dist-init-addr").rsplit(":", 1)
            self.address = host.strip("[]"), int(port)

    async def gather(self, _):
        """Node 0 opens its API only when all others have joined."""
        if self.count == 1:
            return

        async def join(reader, writer):
            rank = int(await reader.readline())
            assert rank not in self.workers
            self.workers[rank] = reader, writer

        self.server = await asyncio.start_server(join, *self.address)
        while len(self.workers) < self.count - 1:
            await asyncio.sleep(0.01)

    async def collective(self, state):
        shares = [_share(state, 0)]
        for _, (reader, writer) in sorted(self.workers.items()):
            writer.write(f"{state}\n".encode())
            try:
                shares.append((await reader.readuntil()).decode())
            except (OSError, asyncio.IncompleteReadError):
                await asyncio.Event().wait()
        return _share("".join(shares), "all")

    def work(self):
        while True:
            try:
                connection = socket.create_connection(self.address)
                break
            except ConnectionRefusedError:
                time.sleep(0.01)
        connection.sendall(f"{self.rank}\n".encode())
        try:
            for state in connection.makefile():
                print(f"step of {state}")
                connection.sendall(f"{_share(state, self.rank)}\n".encode())
        except OSError:
            pass
        time.sleep(600)
