"""A misspelled setting is reported, and a documented one is not."""

import pathlib
import re

from gangrun.diffusers.settings import warn_of_unknown_settings

REFERENCE = pathlib.Path(__file__).parents[4] / "docs/reference"


def test_unknown_setting(monkeypatch, capsys):
    manual = "".join((REFERENCE / page).read_text() for page in ("diffusers.md", "gangrun.md"))
    monkeypatch.setattr("os.environ", dict.fromkeys([*re.findall(r"GANGRUN_\w+", manual), "GANGRUN_STEPCACHE"], "1"))
    warn_of_unknown_settings()
    assert capsys.readouterr().err == "gangrun: warning: unknown setting GANGRUN_STEPCACHE\n"
