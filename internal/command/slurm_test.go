package command

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
)

func TestSlurmScripts_AreRefusedUntilTheRemedyIsApplied(t *testing.T) {
	const script = "#!/bin/sh\n#SBATCH --array=1-3\necho $SLURM_ARRAY_TASK_ID\n"
	const array = "\narray = \"1-3\""
	inProject := "project = \"p\"\ncommand = \"./job.sh\""
	inFiles := "files = { \"a.sh\" = \"p/job.sh\" }\ncommand = \"sh\"\nargs = [\"$${GANGD_FILES_DIR}/a.sh\"]"
	inTemplate := func(meta string) string {
		return `{"Job": {"ID": "a", "Type": "batch", "Meta": {` + meta + `}, "TaskGroups": [{"Name": "g", "Tasks": [{"Name": "t", "Driver": "exec",
			"Resources": {"Devices": [{"Name": "gpu"}]}, "Config": {"command": "sh", "args": ["${NOMAD_TASK_DIR}/job.sh"]},
			"Templates": [{"DestPath": "local/job.sh", "EmbeddedTmpl": "#SBATCH --array=1-3\necho"}]}]}]}}`
	}
	dir := modelTree(t, map[string]string{
		"p/job.sh": script, "p/size.sh": "#SBATCH --nodes=2 --gres=gpu:4\n", "p/id.sh": "mkdir out/$SLURM_JOB_ID\n",
		"project.hcl": gangWithAttributes(inProject), "project-array.hcl": gangWithAttributes(inProject + array),
		"files.hcl": gangWithAttributes(inFiles), "files-array.hcl": gangWithAttributes(inFiles + array),
		"job.json": inTemplate(""), "job-array.json": inTemplate(`"gangd_array": "1-3"`),
	})
	noError(t, os.Chmod(filepath.Join(dir, "p/job.sh"), 0o755))
	for _, c := range []struct{ refused, remedy, accepted string }{
		{"run -project p -- sh job.sh", "pass -array 1-3", "run -project p -array 1-3 -- sh job.sh"},
		{"run -project p -nodes 2 -- sh size.sh", "pass -gpus-per-node 4", "run -project p -nodes 2 -gpus-per-node 4 -- sh size.sh"},
		{"run -project= -work-dir " + dir + " -- sh p/id.sh", "$GANGD_GANG_ID", "run -project p -env SLURM_JOB_ID=1 -- sh id.sh"},
		{"run -project p -- sbatch job.sh", "-- bash job.sh", "run -project p -array 1-3 -detach -- bash job.sh"},
		{"submit project.hcl", `set array = "1-3"`, "submit project-array.hcl"},
		{"validate files.hcl", `set array = "1-3"`, "submit files-array.hcl"},
		{"submit job.json", `gangd_array = "1-3"`, "submit job-array.json"},
	} {
		if output, reached := tryUpload(t, dir, nil, c.refused); reached || !strings.Contains(output, c.remedy) {
			t.Errorf("%s should be refused with %q: %s", c.refused, c.remedy, output)
		}
		if output, reached := tryUpload(t, dir, nil, c.accepted); !reached || strings.Contains(output, "Slurm") {
			t.Errorf("%s should be accepted: %s", c.accepted, output)
		}
	}
}
