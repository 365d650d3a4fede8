"""Records the parts of a release's interface that need no cluster."""

import json
import re
import shutil
import subprocess
import sys
import tempfile
from collections.abc import Iterator
from pathlib import Path
from typing import Any

from release import HERE, Release

EXAMPLES = [
    "internal/config/testdata/agent.hcl",
    "internal/config/testdata/videos.hcl",
    "internal/command/testdata/scenario.hcl",
    "jobspecs/ddim/sea.gang.hcl",
    "jobspecs/finetune/finetune.gang.hcl",
    "jobspecs/pipeline/film.gang.hcl",
]

# They run in the directory config. None may reach an agent.
COMMAND_LINES = [
    "validate sea.gang.hcl film.gang.hcl",
    "validate minimal.agent.hcl",
    "validate tenants.agent.hcl overrides.gang.hcl",
    "validate refused.hcl",
    "validate -var gpus=4 variables.gang.hcl",
    "validate -var gpus=many variables.gang.hcl",
    "validate -var undeclared=1 variables.gang.hcl",
    "validate missing.hcl",
    "agent",
    "submit missing.gang.hcl",
    "submit -unknown sea.gang.hcl",
    "logs",
    "rerun",
    "update",
    "pause",
    "cancel -force boat",
    "download -checkpoint",
    "validate storage.agent.hcl shapes.gang.hcl",
    "model push toy",
    "unknown",
    "sim missing.hcl",
    "sim -json uncontended.hcl",
]

DESCRIBE = """package compat

import ("encoding/json"; "os"; "testing")

func TestDescribe(t *testing.T) {
    text, _ := json.Marshal(map[string]any{"config": configValues(t, os.Getenv("FIXTURES")), "client": clientAPI(t)})
    if err := os.WriteFile("described.json", text, 0o644); err != nil {
        t.Fatal(err)
    }
}
"""


def hcl_names(release: Release, command: list[str], blocks: list[str]) -> Iterator[str]:
    """Lists attributes and blocks, from what the release expects in place of an unknown attribute."""
    required = "videos {}\n" if "videos" in blocks[1:] else ""
    with tempfile.NamedTemporaryFile("w", suffix=".hcl") as probe:
        probe.write(required + "".join(block + " {\n" for block in blocks) + "unknown = 1\n" + "}\n" * len(blocks))
        probe.flush()
        expected = re.findall(r"Expected here: (.*)\.", release.run("gangd", *command, probe.name, check=False))[0]
    for name in expected.split(", "):
        if name.endswith("{ }"):
            yield from hcl_names(release, command, [*blocks, re.sub('".*"', '"x"', name.removesuffix(" { }"))])
        else:
            yield "/".join([*blocks, name])


def commands(release: Release, parent: list[str]) -> Iterator[tuple[str, list[str]]]:
    """Lists commands and subcommands with their flags."""
    text = release.run("gangd", *parent, "-h")
    if parent:
        options = text.partition("\nOptions:\n")[2]  # a line of the description can also start with a flag
        yield " ".join(parent), re.findall(r"^  (-[\w-]+)", options, re.MULTILINE)
    for listing in re.findall(r"commands(?: are)?:\n(.*?)(?:\n\n|\Z)", text, re.DOTALL):
        for name in re.findall(r"^    (\w+) ", listing, re.MULTILINE):
            yield from commands(release, [*parent, name])


def record_names(release: Release) -> None:
    def find(pattern: str, *globs: str) -> list[Any]:
        files = [file for glob in globs for file in release.checkout.glob(glob) if not file.name.endswith("_test.go")]
        return sorted({name for file in files for name in re.findall(pattern, file.read_text(), re.MULTILINE)})

    def section(file: str, start: str, end: str, pattern: str) -> list[str]:
        return sorted(set(re.findall(pattern, (release.checkout / file).read_text().split(start)[1].split(end)[0])))

    def settings(name: str) -> list[str]:
        return section("plugins/settings/settings.go", f"var {name} =", "\n}", r'\{Name: "(\w+)"')

    gang_file, template, cli = (f"docs/reference/{page}.md" for page in ("gang-file", "template", "cli"))
    readers = {"agent": ["agent", "-config"], "gang": ["submit"], "scenario": ["sim"]}
    code_files = ["gangd/client/*.go", *(f"internal/{package}/*.go" for package in ("api", "video", "gang"))]
    variables = "terraform/dev/variables.tf"
    hcl = {kind: list(hcl_names(release, command, [])) for kind, command in readers.items()}
    task = find(r'\{Name: "(\w+)", Kind', "internal/nomad/taskconfig/*.go")
    gang = {"name", *(path.split("/")[1] for path in hcl["gang"] if path.startswith("gang "))}
    names = {
        "commands": dict(commands(release, [])),
        "hcl": hcl,
        "plugins": {name: settings("common") + settings(name.title()) for name in ("device", "driver")},
        "task": task,
        "handle": sorted(gang - {"jobspec", *task}),
        "reference": {
            "rank variable": section(template, "## Environment variables", "\n## ", r"`(?!PCI_BUS_ID)([A-Z]{2}\w+)`"),
            "CLI variable": section(cli, "## Environment variables", "\n## ", r"\n([A-Z]+_\w+)"),
            "meta key": section(gang_file, "can follow `gangd_`:\n\n", "\n\n", r"`(\w+)`"),
            "function": section(gang_file, "### Functions", "\n## ", r"`(\w+)`"),
        },
        "codes": find(r'\b(?:[cC]ode(?:\w* +(?:Code )?= |: +)|WaitCode = )"([\w.]+)"', *code_files),
        "metrics": find(r"^\| `(gangd_\w+)`", "docs/reference/metrics.md"),
        "targets": find(r"^([\w-]+):.*## ", "Makefile"),
        "variables": find(r'^variable "(\w+)"', variables),
        "defaults": dict(find(r'^variable "(\w+)" \{\n(?:  .*\n)*?  default += (.*)', variables)),
    }
    release.write("interface.json", json.dumps(names, indent=1) + "\n")


def record_go_values(release: Release) -> None:
    """Runs the tests' own describe_test.go against the release's packages."""
    package = release.checkout / "e2e/compat/describe"
    package.mkdir(exist_ok=True)
    shutil.copy(HERE.parent / "describe_test.go", package)
    (package / "main_test.go").write_text(DESCRIBE)
    subprocess.run(["env", f"FIXTURES={release.out}/config", "go", "test", "-count=1", "-vet=off"], cwd=package, check=True)
    described = json.loads((package / "described.json").read_text())
    release.write("config.json", json.dumps(described["config"], indent=1) + "\n")
    release.write("client.txt", "\n".join(described["client"]) + "\n")


def record_interface(release: Release) -> None:
    for example in EXAMPLES:
        shutil.copy(release.checkout / example, release.out / "config" / Path(example).name)
    record_names(release)
    release.write_list("commands.json", [release.invocation(line) for line in COMMAND_LINES])
    release.write("gangrun.txt", release.run(sys.executable, str(HERE / "gangrun_api.py"), "jobspecs/gangrun/src/gangrun"))
    record_go_values(release)
