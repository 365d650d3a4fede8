"""One member of a generated run: follows DIRECTORY/plan.json, and journals what it does in DIRECTORY."""

import hashlib
import json
import os
import random
import resource
import signal
import sys
import time
from pathlib import Path

DIRECTORY = Path(sys.argv[1])
PLAN = json.loads((DIRECTORY / "plan.json").read_text())
ATTEMPT = int(os.environ["GANGD_ATTEMPT"])
MEMBER = int(os.environ["GROUP_RANK"])
PLACES = {
    "output": Path(os.environ["GANGD_OUTPUT_DIR"]),
    "checkpoint": Path(os.environ["GANGD_CHECKPOINT_DIR"]),
    "start": Path.cwd(),
    "home": Path.home(),
    "cache": Path.home() / ".cache",
    "temp": Path(os.environ.get("TMPDIR", "/tmp")),
}
JOURNAL = os.open(DIRECTORY / "journal", os.O_WRONLY | os.O_APPEND)

save_requests: list[int] = []


def journal(kind: str, **fields: object) -> None:
    """Appends one line with one write, so that the members' lines do not mix."""
    line = json.dumps({"kind": kind, "attempt": ATTEMPT, "member": MEMBER, "pid": os.getpid(), **fields})
    os.write(JOURNAL, f"{line}\n".encode())


def digest(content: bytes) -> str:
    return hashlib.sha256(content).hexdigest()


def prepare(place: str, name: str) -> Path:
    """Frees a name, which a restored checkpoint or the project may have."""
    path = PLACES[place] / name
    replaced = digest(path.read_bytes()) if path.is_file() else ""
    journal("open", place=place, name=name, sha256=replaced)
    path.parent.mkdir(parents=True, exist_ok=True)
    if path.is_symlink():
        path.unlink()
    return path


def write_file(place: str, name: str, size: int) -> Path:
    """Writes content that no other file of the run has."""
    identity = f"{DIRECTORY.name} attempt {ATTEMPT} member {MEMBER} {place} {name}\n"
    content = identity.encode() + random.Random(identity).randbytes(size)
    path = prepare(place, name)
    path.write_bytes(content)
    journal("file", place=place, name=name, sha256=digest(content))
    return path


def write_link(place: str, name: str, target: Path, relative: bool) -> None:
    path = prepare(place, name)
    path.unlink(missing_ok=True)
    path.symlink_to(os.path.relpath(target.resolve(), path.parent.resolve()) if relative else target)
    journal("file", place=place, name=name, sha256=digest(path.read_bytes()))


def write_entries(late: bool) -> None:
    attempts = PLAN["members"][MEMBER]["entries"]
    for index, entry in enumerate(attempts[min(ATTEMPT, len(attempts)) - 1]):
        if entry["late"] != late:
            continue
        place = entry["place"]
        name = entry["name"]
        if entry["kind"] == "directory":
            (PLACES[place] / name).mkdir(parents=True, exist_ok=True)
            journal("directory", place=place, name=name)
        elif entry["kind"] == "link":
            target = write_file(entry["target"], f"blobs/a{ATTEMPT}m{MEMBER}e{index}", entry["bytes"])
            write_link(place, name, target, entry["relative"])
        else:
            write_file(place, name, entry["bytes"])


def wait_for(*gates: str) -> None:
    """Answers checkpoint signals until the test has created one of the gates."""
    journal("waiting")
    saves = 0
    while not any((DIRECTORY / gate).exists() for gate in gates):
        if len(save_requests) > saves:
            saves = len(save_requests)
            write_file("checkpoint", f"state-of-rank-{MEMBER}", saves)
            if PLAN["handler"] == "exits":
                os._exit(0)  # not journaled, because it is not the program's own exit
        time.sleep(0.02)


def end(code: int) -> None:
    """Exits with a code as a shell reports it: above 128, by a signal."""
    journal("exit", code=code)
    if code > 128:
        resource.setrlimit(resource.RLIMIT_CORE, (0, 0))
        os.kill(os.getpid(), code - 128)
    os._exit(code)


def main() -> None:
    if PLAN["handler"]:
        signal.signal(signal.SIGUSR1, lambda number, _: save_requests.append(number))
    journal("start")
    member = PLAN["members"][MEMBER]
    code = PLAN["codes"][min(ATTEMPT, len(PLAN["codes"])) - 1]

    write_entries(late=False)
    if member["role"] != "early":
        wait_for(f"gate-{ATTEMPT}", "gate")
    write_entries(late=True)
    if member["role"] == "dependent" and code != 0:
        wait_for()
    time.sleep(member["delay_ms"] / 1000)
    end(code if member["role"] == "main" else 0)


main()
