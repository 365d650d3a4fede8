"""A forked rank. The test acts as its keeper."""

import gc
import json
import multiprocessing
import socket

PATIENCE = 120  # seconds


class Rank:
    def __init__(self, path, program):
        with socket.create_server(path, family=socket.AF_UNIX) as listener:
            gc.freeze()  # or each collection in the child would copy the libraries' objects
            # Forking saves the imports, and is safe with OMP_NUM_THREADS=1.
            self.process = multiprocessing.get_context("fork").Process(target=program, args=(path,))
            self.process.start()
            listener.settimeout(PATIENCE)
            self.socket = listener.accept()[0]
        self.socket.settimeout(PATIENCE)
        self.lines = self.socket.makefile()

    def send(self, kind, **fields):
        self.socket.sendall(json.dumps({"type": kind, **fields}).encode() + b"\n")

    def until(self, *kinds):
        for message in map(json.loads, self.lines):
            if message["type"] in kinds:
                return message
            assert message["type"] not in ("result", "error"), message
        raise EOFError(f"the rank exited before it sent one of {kinds}")

    def close(self):
        self.process.kill()
        self.process.join()
        self.lines.close()
        self.socket.close()
