"""Records the compatibility fixtures of the newest release with its binaries.

Usage: python3 e2e/compat/record NAME CHECKOUT

Writes testdata/NAME. CHECKOUT is a disposable checkout of the release after `make tools build`, at a short path that the
user nobody can enter. A release is recorded once: a failing compatibility test is fixed in the product. The tokens and
secrets in the fixtures belong to the temporary cluster alone. Run it as root; it uses ports 11200 to 11399.

Every later version must open the stored data in these fixtures. Their interface binds only the next release.

Before you record:

1. Make the workload produce the release's new stored formats. See state.py, rare_records.py, recordings.py and inputs/runner.py.
   Nothing in the fixtures may expire.
2. Add the release's new settings to inputs/config and describe_test.go.

Afterwards:

1. Set PreviousRelease in doc.go, the commit in .tools/release-binaries, and the next version in .tools/version.
2. Delete the interface of the release before it: interface.json, client.txt, gangrun.txt, commands.json,
   cluster-commands.json, config.json and config/. Empty removedNames in removals.go.
3. Add the release to docs/reference/releases.md.
"""

import shutil
import sys
from pathlib import Path

from export import export_state, reject_machine_paths
from interface import record_interface
from rare_records import record_rare_records
from recordings import record_recordings
from release import HERE, Release
from shards import record_shards
from state import Workload


def write_together_template(release: Release) -> None:
    """Derives a template with load_together from the release's reference runner."""
    ddim = (release.checkout / "jobspecs/ddim/ddim.nomad.hcl").read_text()
    text = ddim[ddim.index('variable "command"') :].replace('job "ddim"', 'job "together"')
    release.write("together.nomad.hcl", text.replace('processes = "gpu"', 'processes = "gpu"\n\n        load_together = true'))


def main() -> None:
    if len(sys.argv) != 3:
        sys.exit(__doc__)
    release = Release(Path(sys.argv[2]).resolve(), HERE.parent / "testdata" / sys.argv[1])
    if release.out.exists():
        sys.exit(f"{release.out} exists: a release is recorded once")
    shutil.copytree(HERE / "inputs", release.out)
    shutil.rmtree(release.blobs, ignore_errors=True)
    shutil.copy(release.checkout / "jobspecs/jobspec/jobspec.nomad.hcl", release.out)
    write_together_template(release)
    record_interface(release)
    record_recordings(release)
    record_shards(release)
    try:
        release.run(".tools/cluster", "up", "dev")
        release.env["GANGD_TOKEN_FILE"] = str(release.data / "operator.token")
        release.run("nomad", "namespace", "apply", "gangs")
        for template in (release.checkout / "jobspecs/ddim/ddim.nomad.hcl", *release.out.glob("*.nomad.hcl")):
            release.run("nomad", "job", "run", str(template))
        workload = Workload(release)
        workload.create()
        workload.record_responses()
        export_state(release)
        workload.record_results()
    finally:
        release.agent("start", "client-0", check=False)  # to clean up its lanes
        release.run(".tools/cluster", "down", "dev")
    record_rare_records(release)
    reject_machine_paths(release)


if __name__ == "__main__":
    main()
