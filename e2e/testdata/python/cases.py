"""Further cases of the package on a cluster. Its argument is the nodes' Python."""

import contextlib
import sys
from collections.abc import Iterator
from datetime import timedelta
from pathlib import Path

import gangd

python = sys.argv[1]


@contextlib.contextmanager
def raises(kind: type[gangd.Error], **attributes: object) -> Iterator[None]:
    try:
        yield
    except kind as error:
        print(repr(error))
        assert {name: getattr(error, name) for name in attributes} == attributes, vars(error)
    else:
        raise AssertionError(f"no {kind.__name__}")


def check_refusals() -> None:
    with raises(gangd.Refused, code="refused", refusal="unschedulable"):
        gangd.run(["true"], gpus=1024)
    with raises(gangd.Refused, refusal="unknown_tier"):
        gangd.run(["true"], tier="none")
    for missing in ("none", "none-kj0rs97s"):
        with raises(gangd.NotFound, code="not_found"):
            gangd.get(missing)


def check_failure() -> None:
    run = gangd.run([python, "-c", "open('log', 'w').write('step 1'); raise KeyError('lr')"], name="crash")
    for failed in (run, *gangd.list_runs(name="crash", limit=1)):
        with raises(gangd.RunFailed, run=run, code="runner_failed", exit_code=1, last_line="KeyError: 'lr'"):
            failed.wait()
    with raises(gangd.RunFailed, exit_code=1):
        run.read("log")
    assert run.read("log", partial=True) == "step 1"
    assert (run.download("crash", partial=True) / "log").read_text() == "step 1"
    with raises(gangd.RunFailed, code="fatal", exit_code=None):
        gangd.run(["sleep", 60], max_run=timedelta(seconds=1)).wait()


def check_timeout_and_cancel() -> None:
    run = gangd.run(["sh", "-c", "echo started; sleep 600"], labels={"case": "cancel"})
    assert next(run.logs()).text == "started"
    with raises(gangd.Timeout, code="timeout"):
        run.wait(timeout=0.1)
    assert gangd.list_runs(labels={"case": "cancel"}, state="active", since=timedelta(hours=1)) == [run]
    with raises(gangd.RunFailed, code="cancelled"):
        run.cancel().wait()


def check_array() -> None:
    script = 'printf "$GANGD_ARRAY_INDEX $KEY" >out; echo "$GANGD_ARRAY_INDEX"'
    array = gangd.run(["sh", "-c", script], array=range(1, 6, 2), secret_env={"KEY": "s3cr3t-value"}, name="seeds")
    later = gangd.run(["sh", "-c", 'test -e "$GANGD_INPUT_DIR"/seeds/5/out'], after_any=[array], inputs={"seeds": array})
    gangd.run(["true"], after=later, project=False).wait()
    gangd.wait([array, later])
    assert [(element.index, element.read("out")) for element in array.elements] == [(n, f"{n} s3cr3t-value") for n in (1, 3, 5)]
    assert {line.run_id: line.text for line in array.logs()} == {element.id: str(element.index) for element in array.elements}
    assert gangd.get("seeds").elements == array.elements
    assert (array.download("all") / "3/out").exists()
    assert (array.elements[0].download("first") / "out").exists()
    assert later.cancel().state == "succeeded"
    with raises(gangd.UsageError):
        array.read("out")
    with raises(gangd.NotFound):
        array.elements[0].read("missing")


def check_large_output() -> None:
    run = gangd.run(["sh", "-c", r"head -c 40000000 /dev/zero >a.pt; printf '\377\033' >z.bin; ln -s z.bin link"])
    assert run.read_bytes(Path("link")) == b"\xff\x1b"
    assert run.read_bytes("a.pt") == bytes(40_000_000)
    assert (run.download_project("code") / "train.py").read_text() == Path("train.py").read_text()


check_refusals()
check_failure()
check_timeout_and_cancel()
check_array()
check_large_output()
