"""gangrun.testing passes a correct runner, and names the bug of a flawed one."""

import pathlib

import pytest

from gangrun.testing import Lane, RunFailed

RUNNER = pathlib.Path(__file__).parents[1] / "testdata/flawed.py"
ONE, TWO = {"x": 1}, {"x": 2}
RESULT = "233"  # every second Fibonacci number: 2, 5, 13, 34, 89, 233


@pytest.mark.parametrize("ranks", [1, 2])
def test_correct_runner(ranks, tmp_path):
    (text := tmp_path / "text").write_text("!")
    with Lane(RUNNER, ranks=ranks) as lane:
        assert lane.assert_cancels(TWO, then=ONE).path.read_text() == RESULT
        with pytest.raises(RunFailed, match="bad_params: x is required"):
            lane.run()
        assert lane.starts == 2
        resumed = lane.assert_resumes(ONE, inputs={"text": text})
        assert (resumed.path.read_text(), list(resumed.steps), lane.starts) == (RESULT + "!", [4, 5, 6], 3)


def test_correct_runner_isolates_its_runs():
    with Lane(RUNNER) as lane:
        assert lane.assert_isolates(TWO, then=ONE).path.read_text() == RESULT


def test_repeated_preemption_on_changing_ranks():
    with Lane(RUNNER) as one, Lane(RUNNER, ranks=2) as two:
        checkpoint = None
        for step in range(1, 7):
            checkpoint = (one, two)[step % 2].preempt(ONE, after_step=step, resume=checkpoint)
        assert two.run(ONE, resume=checkpoint).path.read_text() == RESULT


@pytest.mark.parametrize("flaw, check, message", [
    ("unsaved global", lambda lane: lane.assert_resumes(ONE), "resumed after step 3 differs .* at step 4"),
    ("unsaved global", lambda lane: lane.assert_resumes(ONE | {"unchecked": True}), "differs .* in result.txt"),
    ("starts over", lambda lane: lane.assert_resumes(ONE), r"not \[4, 5, 6\]"),
    ("no state", lambda lane: lane.assert_resumes(ONE), "no checkpoint of step 3"),
    ("no cleanup", lambda lane: lane.assert_cancels(TWO, then=ONE), "after a cancellation differs"),
    ("set once", lambda lane: lane.assert_cancels(TWO, then=ONE), "after a cancellation differs"),
    ("set once", lambda lane: lane.assert_isolates(TWO, then=ONE), "after a successful one differs"),
    ("unbound", lambda lane: lane.assert_resumes(ONE), "internal: UnboundLocalError"),  # no fault of the checkpoint
    ("retires", lambda lane: lane.assert_cancels(TWO, then=ONE), "closed the lane"),
    ("crashes", lambda lane: lane.run(ONE), "exited with status 3"),
    ("no weights", lambda lane: lane.run(ONE), "bad_model: nothing in /models/a"),
    ("", lambda lane: lane.preempt(ONE, after_step=7), "without reporting step 7"),
    ("", lambda lane: lane.cancel(ONE, after_step=7), "did not report step 7"),
])
def test_flaw_is_named(flaw, check, message):
    with Lane(RUNNER, model_dir="/models/a", env={"FLAW": flaw}) as lane, pytest.raises(AssertionError, match=message):
        check(lane)


def test_ranks_that_disagree():
    with Lane(RUNNER, ranks=2, env={"FLAW": "ranks differ"}) as lane, pytest.raises(AssertionError, match="between the ranks"):
        lane.run(ONE)


def test_stop_timeout(monkeypatch):
    monkeypatch.setattr("gangrun.testing.ranks.EXIT_SECONDS", 0)
    with Lane(RUNNER, env={"FLAW": "slow to stop"}, stop_timeout=0.1) as lane, pytest.raises(RunFailed, match="did not stop"):
        lane.cancel(ONE)


def test_program_that_never_connects():
    with Lane(RUNNER, env={"FLAW": "hangs"}, timeout=0.1) as lane, pytest.raises(RunFailed, match="timeout"):
        lane.run(ONE)
    with Lane("missing.py") as lane, pytest.raises(RunFailed, match="exited with status 2"):
        lane.run(ONE)
