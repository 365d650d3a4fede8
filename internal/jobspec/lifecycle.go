package jobspec

import (
	"cmp"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/gang/attrs"
	"github.com/gangd/gangd/internal/nomad/taskconfig"
)

// Nomad's defaults for a batch job.
const (
	defaultRestarts    = 3
	defaultReschedules = 1
)

// translateRetries converts the restart and reschedule blocks, if the job has either, to a retry limit that allows
// the same number of runs.
func (t *translation) translateRetries(job, group, task block) {
	restarts := defaultRestarts
	reschedules := defaultReschedules
	origin := ""
	read := func(policies []block, into *int) {
		for _, policy := range policies {
			origin = policy.pathOf("")
			if attempts := take[*int](policy, "Attempts"); attempts != nil {
				*into = min(*attempts, gang.MaxRetries)
			}
			if take[bool](policy, "Unlimited") || policy.takeString("Mode") == "delay" {
				*into = gang.MaxRetries
				policy.note("", "a gang restarts at most %d times without progress", gang.MaxRetries)
			}
			policy.drop("RenderTemplates") // every attempt renders them
			policy.finish()
		}
	}
	read(append(job.takeBlocks("Reschedule", ""), group.takeBlocks("ReschedulePolicy", "")...), &reschedules)
	read(append(group.takeBlocks("RestartPolicy", ""), task.takeBlocks("RestartPolicy", "")...), &restarts)
	if _, fromMeta := t.attributes[attrs.InfraRetries]; origin != "" && !fromMeta {
		t.set(attrs.InfraRetries, min((restarts+1)*(reschedules+1)-1, gang.MaxRetries), origin)
	}
	t.noteRestarts(group, origin != "")
}

// noteRestarts records how a gang's restart differs from Nomad's. hasPolicy is true if the job has a restart or
// reschedule block.
func (t *translation) noteRestarts(group block, hasPolicy bool) {
	if t.members > 1 {
		group.caveat("Count", "if one allocation fails, all are stopped")
	}
	const empty = "a restart begins with an empty local/ and alloc/data"
	switch {
	case fmt.Sprint(t.attributes[attrs.InfraRetries]) == "0":
	case t.attributes["checkpoint"] == nil:
		group.noteIf(hasPolicy, "", "%s: to resume, set the meta key gangd_checkpoint and save in $GANGD_CHECKPOINT_DIR", empty)
	default:
		group.caveat("", "%s, and keeps $GANGD_CHECKPOINT_DIR", empty)
	}
}

// translateKillSettings translates kill_signal and kill_timeout.
func (t *translation) translateKillSettings(task block) {
	switch signal := strings.ToUpper(task.takeString("KillSignal")); {
	case signal == "" || signal == "SIGTERM": // the default, which goes to the whole process group
	case !slices.Contains(gang.KillSignals, signal):
		task.refuse("KillSignal", "must be one of %s", strings.Join(gang.KillSignals, ", "))
	default:
		t.jobspec.KillSignal = signal
		if checkpoint, saves := t.attributes["checkpoint"].(map[string]any); saves && checkpoint["stop_signal"] == nil {
			task.note("KillSignal", "comes after the last checkpoint: if the program saves on it, also set the meta key gangd_checkpoint_stop_signal")
		}
	}
	timeout := take[time.Duration](task, "KillTimeout")
	if timeout < 0 {
		task.refuse("KillTimeout", "must not be negative")
	} else if timeout > gang.MaxKillTimeout {
		task.note("KillTimeout", "is limited to %s, or to the template's kill_grace if that is longer", gang.MaxKillTimeout)
	}
	t.jobspec.KillTimeoutMillis = uint32(min(timeout, taskconfig.MaxGrace).Milliseconds())
}

// noteRuntime records the differences that depend on what the program does, and so concern every job.
func (t *translation) noteRuntime(task block, driver string) {
	start := "task directory"
	if t.attributes[gang.FieldProject] != nil {
		start = "project"
	}
	runs := "runs as your tenant's user, with umask 027"
	if t.inContainer {
		runs = "runs as " + cmp.Or(string(t.jobspec.User), "the image's USER") + ", which on the host is your tenant's user, with umask 027; " +
			"other user IDs in the container are not the host's, so do not chown files on volumes"
	} else if driver == "raw_exec" {
		runs += ", a memory limit and a private /tmp"
	} else if driver == "exec" {
		runs += ", in the " + start + " and cannot create directories in /; NOMAD_*_DIR hold host paths"
	}
	if t.jobspec.KillSignal == "" {
		runs += "; a stop sends SIGTERM to its process group"
	}
	task.caveat("", "%s", runs)
	task.caveat("", "only files written in the start and home directories, alloc/ and gangd's output and checkpoint directories are kept, "+
		"without links to the outside; the directory alloc/data cannot be replaced")
	if t.attributes[gang.OverrideMemory] == nil || t.attributes[gang.OverrideCPU] == nil && t.attributes["cores"] == nil {
		task.caveat("Resources", "cpu and memory default to the operator's values")
	}
}

var launcherName = regexp.MustCompile(`torchrun|torch\.distributed\.(run|launch)|deepspeed|accelerate`)

// noteLauncher says that a launcher without options joins the members, which it would not do in Nomad. Uploaded
// scripts are not inspected, so a job that has any may use a launcher.
func (t *translation) noteLauncher(group block) {
	job := strings.ToLower(string(gang.Encode([]any{t.attributes, t.jobspec})))
	mayLaunch := launcherName.MatchString(job) || t.attributes[gang.FieldProject] != nil || t.attributes[gang.OverrideFiles] != nil
	if t.members > 1 && t.attributes["processes"] == "node" && mayLaunch && !strings.Contains(job, "nnodes") {
		group.caveat("Count", "torchrun, deepspeed and accelerate launch join all %d members, unless they have rendezvous options of their own", t.members)
	}
}
