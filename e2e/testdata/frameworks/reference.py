"""Runs training scripts without gangd, each on one local directory, and stops and resumes them where paced.py pauses.

    reference.py DIRECTORY RANKS_PER_NODE SCRIPT...

For each script it writes checkpoints, output and log to DIRECTORY/SCRIPT_NAME.
Ranks are forked, to import the frameworks only once.
"""

import multiprocessing
import os
import runpy
import socket
import sys
from multiprocessing.connection import wait
from pathlib import Path

import paced

NODES = 2
FORK = multiprocessing.get_context("fork")


def free_port():
    with socket.create_server(("127.0.0.1", 0)) as listener:
        return listener.getsockname()[1]


def run_rank(script, directory, attempt, environment, all_paused):
    def stop():
        all_paused.wait()
        os._exit(0)

    os.environ.update({name: str(value) for name, value in environment.items()})
    log = os.open(directory / "log", os.O_WRONLY | os.O_CREAT | os.O_APPEND)
    paced.run([script, f"--checkpoint-dir={directory}/checkpoints", f"--output-dir={directory}/output"], attempt, stop, log)


def run_attempt(script, directory, attempt, per_node):
    size = NODES * per_node
    common = {
        "MASTER_ADDR": "127.0.0.1",
        "MASTER_PORT": free_port(),
        "GLOO_SOCKET_IFNAME": "lo",
        "TORCHELASTIC_RUN_ID": "reference",
        "WORLD_SIZE": size,
        "LOCAL_WORLD_SIZE": per_node,
        "GROUP_WORLD_SIZE": NODES,
    }
    all_paused = FORK.Barrier(size)
    running = {}
    for rank in range(size):
        environment = common | {"RANK": rank, "LOCAL_RANK": rank % per_node, "GROUP_RANK": rank // per_node}
        process = FORK.Process(target=run_rank, args=(script, directory, attempt, environment, all_paused))
        process.start()
        running[process.sentinel] = process
    while running:
        process = running.pop(wait(running)[0])
        process.join()
        if process.exitcode != 0:
            for other in running.values():
                other.kill()
            sys.exit(f"{script}: a rank of attempt {attempt} exited with {process.exitcode}")


def main():
    root, per_node, *scripts = sys.argv[1:]
    for script in scripts:
        runpy.run_path(script)  # only its imports
        directory = Path(root, Path(script).name)
        (directory / "checkpoints").mkdir(parents=True)
        for attempt in range(1, len(paced.PAUSES) + 2):
            run_attempt(script, directory, attempt, int(per_node))


if __name__ == "__main__":
    main()
