package slurm

import (
	"os"
	"slices"
	"strings"
	"testing"
	"testing/fstest"
)

// check runs Check in a project with job.sh and some fixed files. The default command is "bash job.sh".
func check(t *testing.T, job Job, script string) error {
	t.Helper()
	job.Files.Project = t.TempDir()
	err := os.CopyFS(job.Files.Project, fstest.MapFS{
		"job.sh":       {Data: []byte(script)},
		"sub/inner.sh": {Data: []byte("#!/bin/sh\n#SBATCH --nodes=4\necho $SLURM_NODEID\n")},
		"compat.sh":    {Data: []byte("export SLURM_JOB_ID=$GANGD_GANG_ID\n")},
	})
	if err != nil {
		t.Fatal(err)
	}
	if job.Argv == nil {
		job.Argv = []string{"bash", "job.sh"}
	}
	job.GPUs = max(job.GPUs, 1)
	return Check(job)
}

func command(line string) Job { return Job{Argv: strings.Fields(line)} }

func TestCheck_RefusesWhatIsSureToGoWrong(t *testing.T) {
	const shebang = "#!/usr/bin/env bash\n"
	for _, c := range []struct {
		job    Job
		script string
		// want has a part of each finding.
		want []string
	}{
		{script: shebang + "#SBATCH --array=1-3%2\necho $SLURM_ARRAY_TASK_ID", want: []string{"job.sh:2: #SBATCH --array=1-3%2 would be ignored; pass -array 1-3%2"}},
		{script: "#SBATCH -J a --exclusive -a 0-9 # seeds\necho ${SLURM_ARRAY_TASK_ID:-0}", want: []string{"-array 0-9"}},
		{script: "#SBATCH -N2\n\n# GPUs\n#SBATCH --gres=tmp:9,gpu:h100:8", want: []string{"-nodes 2", "-gpus-per-node 8"}},
		{script: "#SBATCH --ntasks 4\n#SBATCH --gpus-per-task=2", want: []string{"-gpus 8"}},
		{script: "#SBATCH --ntasks-per-node=4 --gpus-per-task=1", want: []string{"-gpus-per-node 4"}},
		{job: Job{HasNodes: true, GPUs: 2}, script: "#SBATCH --nodes=2 --gpus-per-node=8", want: []string{"-gpus-per-node 8"}},
		{job: Job{HasGPUsPerNode: true, GPUs: 2}, script: "#SBATCH -G 8", want: []string{"-gpus 8"}},
		{script: "#SBATCH --dependency=afterok:12", want: []string{"-after GANG"}},
		{script: "#SBATCH --export=ALL,RATE=0.1", want: []string{"export its variables"}},
		{job: Job{Format: GangFile}, script: "#SBATCH --array=1-3", want: []string{`set array = "1-3"`}},
		{job: Job{Format: NomadJob}, script: "#SBATCH --array=1-3", want: []string{`gangd_array = "1-3"`}},
		{job: command("python3 job.sh"), script: "#!/usr/bin/python3\n#SBATCH --array=1-3\n", want: []string{"-array 1-3"}},

		{script: "cd $SLURM_SUBMIT_DIR || exit\nmkdir \"out/${SLURM_JOB_ID}\" $SLURM_JOB_ID", want: []string{"job.sh:1: $SLURM_SUBMIT_DIR", "job.sh:2: $SLURM_JOB_ID"}},
		{script: "echo $SLURM_ARRAY_TASK_ID", want: []string{"only in an array"}},
		{job: Job{HasArray: true}, script: "mkdir $SLURM_ARRAY_TASK_ID $SLURM_JOB_ID", want: []string{"$SLURM_JOB_ID"}},
		{script: "seed=$((SLURM_PROCID + 1)); echo ${rates[SLURM_NODEID]}", want: []string{"$SLURM_PROCID", "$SLURM_NODEID"}},
		{script: `if [ "$SLURM_PROCID" = 0 ]; then save; fi`, want: []string{"$SLURM_PROCID"}},
		{script: `[[ $SLURM_PROCID -eq 0 ]] && save`, want: []string{"$SLURM_PROCID"}},
		{script: "case $SLURM_NODEID in 0) head;; *) worker;; esac", want: []string{"$SLURM_NODEID"}},
		{script: "export SLURM_NNODES=$SLURM_NNODES", want: []string{"$SLURM_NNODES"}},
		{script: "mkdir ${SLURM_JOB_ID:-$SLURM_JOBID} ${SLURM_NNODES:?}", want: []string{"$SLURM_JOBID", "$SLURM_NNODES"}},
		{script: "echo ${SLURM_PROCID:-0} $SLURM_PROCID", want: []string{"$SLURM_PROCID"}},
		{script: "echo $SLURM_JOB_ID >id\necho $SLURM_PROCID", want: []string{"$SLURM_JOB_ID", "$SLURM_PROCID"}},
		{script: "if [ -n \"$SLURM_JOB_ID\" ]; then echo yes; fi\nmkdir out/$SLURM_JOB_ID", want: []string{"job.sh:2"}},
		{script: "[ -n \"$SLURM_JOB_ID\" ] || exit 1\nsrun train", want: []string{"srun"}},
		{script: "cat >config <<EOF\nnodes: $SLURM_NNODES\nEOF", want: []string{"job.sh:2: $SLURM_NNODES"}},
		{script: "export OMP_NUM_THREADS=$SLURM_CPUS_PER_TASK", want: []string{"${SLURM_CPUS_PER_TASK:-VALUE}"}},
		{script: "main() { main; train $SLURM_PROCID; }\nfor i in 1 2; do main; done", want: []string{"$SLURM_PROCID"}},

		{script: "first=$(scontrol show hostnames | head -n 1)\ncd src && time srun train", want: []string{"scontrol", "srun"}},
		{script: "if [ -f last ]; then srun train --resume; else srun train; fi", want: []string{"srun"}},
		{job: command("sbatch job.sh"), want: []string{"sbatch cannot submit"}},
		{job: command("/usr/bin/srun -N2 train"), want: []string{"-processes gpu"}},

		{job: command("./job.sh"), script: shebang + "echo $SLURM_NNODES", want: []string{"$SLURM_NNODES"}},
		{job: command("env A=1 uv run bash -euo pipefail job.sh"), script: "echo $SLURM_NNODES", want: []string{"$SLURM_NNODES"}},
		{job: Job{Argv: []string{"sh", "-ec", "train --rank $SLURM_PROCID"}}, want: []string{"$SLURM_PROCID"}},
		{job: Job{Argv: []string{"sh", "-c", ". ./compat.sh && bash job.sh"}}, script: "#SBATCH -N 2", want: []string{"-nodes 2"}},
		{script: "bash job.sh\ncd \"$GANGD_FILES_DIR\"\nsub/inner.sh", want: []string{"sub/inner.sh:3: $SLURM_NODEID"}},
		{job: Job{Argv: []string{"sh", "../job.sh"}, Files: Files{WorkDir: "sub"}}, script: "srun train", want: []string{"srun"}},
	} {
		err := check(t, c.job, c.script)
		if err == nil {
			t.Errorf("accepted %q with %q", c.job.Argv, c.script)
			continue
		}
		lines := strings.Split(err.Error(), "\n")
		if !slices.EqualFunc(lines[1:len(lines)-1], c.want, strings.Contains) {
			t.Errorf("%q with %q: want %q, got: %v", c.job.Argv, c.script, c.want, err)
		}
	}
}

func TestCheck_AcceptsCorrectJobs(t *testing.T) {
	for _, c := range []struct {
		job    Job
		script string
	}{
		{job: Job{HasArray: true}, script: "#SBATCH --array=1-3\nsed -n ${SLURM_ARRAY_TASK_ID}p rates >$SLURM_ARRAY_JOB_ID"},
		{job: Job{Variables: []string{"SLURM_ARRAY_TASK_ID"}}, script: "#SBATCH --array=1-3\necho $SLURM_ARRAY_TASK_ID"},
		{job: Job{HasNodes: true, HasGPUsPerNode: true}, script: "#SBATCH --nodes=2 --ntasks-per-node=1 --gpus-per-node=2\ntorchrun train.py"},
		{job: Job{HasGPUs: true}, script: "#SBATCH --nodes=2 --gres=gpu:8"},
		{job: Job{HasNodes: true, GPUs: 2}, script: "#SBATCH --nodes=2 --gpus=2"},
		{job: Job{HasDependencies: true}, script: "#SBATCH -d afterok:12"},
		{script: "#SBATCH --nodes=1 --gres=gpu:1 --mem=4G --time=02:00:00 --export=ALL -o %j.out"},
		{script: "##SBATCH --array=1-3\n# SBATCH --nodes=2\ntrain\n#SBATCH --nodes=2"},

		{script: `echo "job $SLURM_JOB_ID on $SLURMD_NODENAME" >&2`},
		{script: "# srun train $SLURM_PROCID\necho '$SLURM_PROCID' \\$SLURM_JOB_ID SLURM_NNODES srun # $SLURM_NODEID"},
		{script: "cat <<'EOF'\nsrun $SLURM_PROCID\nEOF"},
		{script: "mkdir ${SLURM_PROCID:-0} ${SLURM_NNODES-1} ${SLURM_JOB_ID:+job $SLURM_JOB_ID} ${RANK:-$SLURM_PROCID} $((${SLURM_NODEID:-0} + 1))"},
		{script: "mkdir $SLURM_RESTART_COUNT $SLURM_MY_OWN ${!SLURM_@}; unset SLURM_NTASKS; env | grep SLURM_"},
		{script: ": ${SLURM_JOB_ID:=local}; mkdir $SLURM_JOB_ID"},
		{script: "[ -z $SLURM_PROCID ] && SLURM_PROCID=0; mkdir $SLURM_PROCID"},
		{script: "source compat.sh; mkdir $SLURM_JOB_ID"},
		{script: "id=$SLURM_JOB_ID; rank=\"$SLURM_PROCID\"; [[ $id ]] || id=local; echo ${rank:-0}"},
		{job: command("env SLURM_JOB_ID=1 bash job.sh"), script: "mkdir $SLURM_JOB_ID"},
		{job: Job{Variables: []string{"SLURM_JOB_ID"}}, script: "mkdir $SLURM_JOB_ID"},

		{script: `if [ -n "$SLURM_JOB_ID" ]; then cd $SLURM_SUBMIT_DIR; srun train; else train; fi`},
		{script: `if [[ -z $SLURM_JOB_ID ]]; then train; elif true; then srun train; else srun train; fi`},
		{script: `if test "x$SLURM_JOB_ID" != "x"; then srun train; fi; [ "$SLURM_NNODES" != "" ] && cd $SLURM_SUBMIT_DIR`},
		{script: `case "$SLURM_JOB_ID" in "") train;; *) srun train;; esac`},
		{script: "if ! command -v srun >/dev/null; then exec train; fi\nsrun train $SLURM_NNODES"},
		{script: "[ \"$SLURM_JOB_ID\" ] || { train; exit; }\nsrun train"},
		{script: `if [ "$1" = cluster ]; then srun train; else train; fi; which srun && srun train`},
		{script: "first=$(scontrol show hostnames 2>/dev/null || hostname); if scontrol ping; then echo up; fi"},
		{script: "srun() { \"$@\"; }\nunused() { mkdir $SLURM_JOB_ID; }\nsrun train; ./sbatch"},

		{job: command("cat job.sh"), script: "#SBATCH --array=1-3\nsrun train"},
		{job: command("python3 job.sh"), script: "print('$SLURM_JOB_ID')"},
		{job: command("echo $SLURM_JOB_ID srun")},
		{job: command("bash missing.sh")},
		{job: command("bash sub")},
		{script: "cd elsewhere; bash sub/inner.sh"},
		{script: "srun train; if then ("},
	} {
		if err := check(t, c.job, c.script); err != nil {
			t.Errorf("%q with %q: %v", c.job.Argv, c.script, err)
		}
	}
}
