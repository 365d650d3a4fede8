package e2e

import (
	"crypto/rand"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sys/unix"
)

// batchSystem is a scheduler with nodes of eight simulated GPUs, driven through its CLI.
type batchSystem struct {
	b       *testing.B
	dir     string
	env     []string
	daemons *exec.Cmd
	nodes   int

	// submitWide submits a job with a rank for each GPU, and returns its ID. With fresh, the job cannot reuse
	// anything from an earlier one.
	submitWide  func(script, tier string, fresh bool) string
	submitSweep func(script string, jobs int)
	// train submits a fakeTrainer as a background job on all GPUs, and returns its ID.
	train func(trainer fakeTrainer, options string) string
	// store returns the directory in which saves become durable.
	store func() string
	// cancel and active are command lines. active lists the unfinished jobs.
	cancel, active string
}

func newBatchSystem(b *testing.B, nodes int) *batchSystem {
	dir, err := os.MkdirTemp("/var/lib", "gangd-bench-") // not in /tmp, because each gang has a private /tmp
	must(b, err)
	b.Cleanup(func() { os.RemoveAll(dir) })
	must(b, os.Chmod(dir, 0o755))
	bin, err := filepath.Abs("../.bin")
	must(b, err)
	return &batchSystem{b: b, dir: dir, nodes: nodes, env: []string{"HOME=" + dir, "PATH=" + bin + ":" + os.Getenv("PATH") + ":/usr/sbin"}}
}

// shell runs a command line with input, and returns its output.
func (s *batchSystem) shell(line, input string) string {
	cmd := exec.CommandContext(s.b.Context(), "sh", "-c", line)
	cmd.Dir = s.dir
	cmd.Env = s.env
	cmd.Stdin = strings.NewReader(input)
	cmd.Stderr = os.Stderr
	out, err := cmd.Output()
	if err != nil {
		s.b.Fatalf("%s: %v", line, err)
	}
	return strings.TrimSpace(string(out))
}

// start runs the daemons under tini, which adopts their orphans and so collects their CPU time.
func (s *batchSystem) start(daemons, ready string) {
	s.daemons = exec.Command("tini", "-s", "-g", "--", "sh", "-c", "exec >log 2>&1; "+daemons)
	s.daemons.Dir = s.dir
	s.daemons.Env = s.env
	s.daemons.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGTERM, Setsid: true}
	must(s.b, s.daemons.Start())
	s.b.Cleanup(func() {
		_ = s.daemons.Process.Signal(syscall.SIGTERM) // the daemons may have exited already
		_ = s.daemons.Wait()
	})
	s.await("the cluster is ready", func() bool { return s.shell(ready+" || true", "") != "" })
}

func (s *batchSystem) await(what string, done func() bool) {
	for deadline := time.Now().Add(5 * time.Minute); !done(); time.Sleep(250 * time.Millisecond) {
		if time.Now().After(deadline) {
			s.b.Fatalf("timed out before %s:\n%s", what, s.shell("tail -n 40 log", ""))
		}
	}
}

func startGangd(b *testing.B, nodes int) *batchSystem {
	s := newBatchSystem(b, nodes)
	s.start(fmt.Sprint("exec gangd dev -nodes ", nodes), "grep -s Ready log")
	submit := func(script, attributes string) string {
		return s.shell("gangd submit -detach -", fmt.Sprintf("gang \"job\" {\ntemplate = \"custom\"\ncommand = \"sh\"\nargs = [\"-c\", %q]\n%s\n}", script, attributes))
	}
	s.submitWide = func(script, tier string, fresh bool) string {
		attributes := fmt.Sprintf("gpus = %d\ntier = %q", 8*nodes, tier)
		if fresh {
			attributes += "\ntenant = \"t" + strings.ToLower(rand.Text()[:8]) + `"`
		}
		return submit(script, attributes)
	}
	s.submitSweep = func(script string, jobs int) { submit(script, fmt.Sprintf("gpus = 1\narray = \"1-%d\"", jobs)) }
	s.train = func(trainer fakeTrainer, options string) string {
		const run = "gangd run -detach -project= -gpus %d -nodes %d -tier background -checkpoint -- %s"
		return s.shell(fmt.Sprintf(run, 8*nodes, nodes, trainer.command(options)), "")
	}
	s.store = func() string { return filepath.Join(s.shell(`awk '/Logs:/ { print $2 }' log`, ""), "../blob") }
	s.cancel = "gangd cancel"
	s.active = "gangd status -quiet -state active"
	return s
}

// slurmConfig schedules without delays, and has neither cgroups nor accounting. A preempted job in the partition
// "training" gets SIGTERM and a grace period for its save, which ends when the job exits.
const slurmConfig = `
ClusterName=bench
SlurmUser=root
SlurmctldHost=HOST(127.0.0.1)
MailProg=/bin/true
AuthInfo=socket=DIR/munge
StateSaveLocation=DIR/controller
SlurmctldPidFile=DIR/controller/pid
SlurmdSpoolDir=DIR/%n
SlurmdPidFile=DIR/%n/pid

SchedulerParameters=sched_min_interval=0,batch_sched_delay=0,sched_interval=1,bf_interval=1,bf_continue
SelectType=select/cons_tres
SelectTypeParameters=CR_CPU
PreemptType=preempt/partition_prio
PreemptMode=REQUEUE
ProctrackType=proctrack/linuxproc

GresTypes=gpu
SlurmdParameters=config_overrides
NodeName=node[1-2] NodeHostname=localhost NodeAddr=127.0.0.1 Port=[6821-6822] CPUs=64 Gres=gpu:8
PartitionName=production Nodes=ALL PriorityTier=2 Default=YES
PartitionName=background Nodes=ALL PriorityTier=1
PartitionName=training Nodes=ALL PriorityTier=1 GraceTime=3600
`

// slurmTraining runs a command once on each node, with a directory in the store for each node.
const slurmTraining = `#!/bin/sh
export GROUP_WORLD_SIZE=2 MASTER_ADDR=127.0.0.1 MASTER_PORT=29500
srun sh -c '
export NODE_RANK=$SLURM_NODEID GANGD_CHECKPOINT_DIR=$PWD/store/$SLURM_JOB_ID-$SLURM_NODEID
mkdir -p $GANGD_CHECKPOINT_DIR
exec %s'
`

func startSlurm(b *testing.B) *batchSystem {
	s := newBatchSystem(b, slurmNodes)
	s.env = append(s.env, "SLURM_CONF="+s.dir+"/slurm.conf")
	for gpu := range 8 { // Slurm requires a device file for each GPU
		must(b, unix.Mknod(fmt.Sprint(s.dir, "/gpu", gpu), unix.S_IFCHR|0o666, int(unix.Mkdev(1, 3))))
	}
	s.shell("cat >slurm.conf", strings.NewReplacer("DIR", s.dir, "HOST", s.shell("hostname -s", "")).Replace(slurmConfig))
	s.shell(`echo "Name=gpu File=$PWD/gpu[0-7]" >gres.conf; mkdir controller node1 node2 store; mungekey --keyfile key`, "")
	s.start(`munged --foreground --socket $PWD/munge --key-file $PWD/key --pid-file $PWD/munge.pid --seed-file $PWD/seed &
		until [ -S munge ]; do sleep 0.1; done
		slurmctld -D & slurmd -D -N node1 & slurmd -D -N node2 &
		trap wait TERM; wait`, "sinfo --noheader --states idle --format %D 2>&1 | grep -x 2")
	s.submitWide = func(script, tier string, _ bool) string {
		return s.shell("sbatch --parsable --nodes 2 --ntasks-per-node 8 --gres gpu:8 --partition "+tier, "#!/bin/sh\nsrun sh -c '"+script+"'\n")
	}
	s.submitSweep = func(script string, jobs int) {
		s.shell(fmt.Sprint("sbatch --gres gpu:1 --array 1-", jobs), "#!/bin/sh\n"+script+"\n")
	}
	s.train = func(trainer fakeTrainer, options string) string {
		script := fmt.Sprintf(slurmTraining, trainer.command(options+" --exit-after-save"))
		return s.shell("sbatch --parsable --nodes 2 --gres gpu:8 --partition training", script)
	}
	s.store = func() string { return filepath.Join(s.dir, "store") }
	s.cancel = "scancel"
	s.active = "squeue --noheader"
	b.Log(s.shell("sinfo --version", ""))
	return s
}
