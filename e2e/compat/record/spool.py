"""Records what a node spools during an outage of the blob store, and what the release uploads from it afterwards."""

import json

from release import Release, id_of, read_tree, wait

GANG = """
gang "spooled" {
  template = "jobspec"
  tenant   = "acme"
  gpus     = 1
  project  = "project"
  command  = "/bin/sh"
  args     = ["-e", "train.sh"]
}
"""
# It changes the project's only file, because a copy of the spool cannot keep the ctime that marks a file as unchanged.
SCRIPT = """
mkdir __pycache__ "$GANGD_OUTPUT_DIR/nested"
echo "not output" >__pycache__/train.pyc
echo "loss 0.5" >"$GANGD_OUTPUT_DIR/nested/metrics.txt"
echo "# edited" >>train.sh
while :; do echo "training"; sleep 0.3; done
"""
# The output of this job is what it adds to its task directory. It includes the checkpoint directory, because the program
# is not retried.
WORK_DIR_JOB = """
job "spooled-work-dir" {
  type = "batch"
  meta {
    gangd_tenant            = "acme"
    gangd_files             = "project/train.sh"
    gangd_retry_program     = "false"
    gangd_checkpoint_every  = "1h"
    gangd_checkpoint_signal = "none"
  }
  group "workers" {
    task "train" {
      driver = "exec"
      config {
        command = "/bin/sh"
        args    = ["-e", "${GANGD_FILES_DIR}/project/train.sh"]
      }
      resources {
        device "nvidia/gpu" {}
      }
    }
  }
}
"""
WORK_DIR_SCRIPT = """
echo "loss 0.4" >metrics.txt
echo "step 7" >"$GANGD_CHECKPOINT_DIR/state"
while :; do echo "training"; sleep 0.3; done
"""


def record_spools(release: Release) -> dict[str, str]:
    """Returns the gangs by name. They are cancelled, and have partial output."""
    with_project = release.submit_project(GANG, "train.sh", SCRIPT)
    record_spool(release, with_project, "spool")
    with_work_dir = release.submit_project(WORK_DIR_JOB, "train.sh", WORK_DIR_SCRIPT)
    record_spool(release, with_work_dir, "spool-work-dir")
    return {"spooled": with_project, "spooled-work-dir": with_work_dir}


def record_spool(release: Release, path: str, fixture: str) -> None:
    """Cancels a gang during an outage. Writes the spool to the directory fixture, and the uploads to fixture.json."""
    wait("a line of the log", lambda: "training" in json.dumps(release.call(f"GET {path}/logs")))

    spool = release.data / "client-0/state/partial-output"
    hidden_id = (release.blobs / "store-id").rename(release.data / "store-id")  # as if the store were not mounted
    release.call(f"POST {path}/cancel")
    wait("spooled output and a spooled log", lambda: any(spool.glob("*/run.json")) and any(spool.glob("*/log.json")))
    for name, text in read_tree(spool).items():
        release.write(f"{fixture}/{name}", text)
    hidden_id.rename(release.blobs / "store-id")

    wait("the uploads", lambda: not any(spool.iterdir()))
    release.reach(path, "cancelled")
    output = release.data / id_of(path)
    release.run("gangd", "download", "-partial", id_of(path), str(output))
    logs = {key: text for key, text in read_tree(release.blobs / "logs").items() if id_of(path) in key}
    uploaded = {"gang": id_of(path), "files": read_tree(output), "logs": logs}
    release.write(fixture + ".json", json.dumps(uploaded, indent=1) + "\n")
