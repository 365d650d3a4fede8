package main

import (
	"context"
	"errors"
	"maps"
	"os"
	"path/filepath"
	"testing"

	"github.com/hashicorp/go-hclog"

	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/gang/ganginfo"
	"github.com/gangd/gangd/internal/node/link/linkpb"
	"github.com/gangd/gangd/internal/nomad/plugin"
	"github.com/gangd/gangd/internal/store/blob"
	"github.com/gangd/gangd/internal/store/delivery/deliverytest"
	"github.com/gangd/gangd/plugins/driver/spool"
)

// drainSpool uploads everything in the node's spool.
func (l *lab) drainSpool() {
	ctx, stop := context.WithCancel(l.t.Context())
	stopped := make(chan struct{})
	uploader := &spool.Uploader{StateDir: l.stateDir, OutageTimeout: waitTimeout, Changed: func() {}, Log: hclog.NewNullLogger()}
	go func() {
		defer close(stopped)
		uploader.Serve(ctx)
	}()
	eventually(l.t, "the spool is empty", func() bool { return !spool.HasPendingUploads(l.stateDir) })
	stop()
	<-stopped
}

// fetchOutput returns a gang's output. That includes the files of a final checkpoint, because no leader commits it here.
func (l *lab) fetchOutput(id string) (deliverytest.Files, ganginfo.OutputListing) {
	l.drainSpool()
	store, err := blob.Open(l.t.Context(), "file://"+l.blobDir)
	l.must(err)
	defer store.Close()
	return deliverytest.Fetch(l.t, store, &gang.Record{ID: gang.ID(id), Attempt: 1})
}

func (l *lab) requireOutput(id string, want deliverytest.Files) {
	l.t.Helper()
	if got, listing := l.fetchOutput(id); !maps.Equal(got, want) || listing.Warnings != nil || listing.UploadingUntil != 0 {
		l.t.Errorf("%s: got %q with the warnings %q, want %q", id, got, listing.Warnings, want)
	}
}

// runToEnd runs a gang in a lane that is ready.
func (l *lab) runToEnd(run *linkpb.Run) *linkpb.Ended {
	l.t.Helper()
	run.KeepFinalCheckpoint = true
	l.order(&linkpb.KeeperOrder{Order: &linkpb.KeeperOrder_Run{Run: run}})
	return l.awaitReport("the Ended report", func(r *linkpb.KeeperReport) bool { return r.GetEnded().GetGang() == run.Gang }).GetEnded()
}

// runJob runs the first member of a tenant's Nomad job with templates and MPI. Its lane has a volume, tokens,
// and a file that only root can read.
func (l *lab) runJob(job gang.Jobspec, script string) *linkpb.Ended {
	l.t.Helper()
	volume := l.hostDir()
	l.must(errors.Join(os.Chmod(volume, 0o777), os.WriteFile(volume+"/data", []byte("secret"), 0o666)))
	c := l.shellTask("job", "false", runAsTenant+"\nprocesses = \"node\"\nallow_overrides = [\"args\", \"command\", \"env\", \"files\"]")
	c.Mounts = []plugin.TaskMount{{HostPath: volume, TaskPath: "mnt/volume"}}
	c.Env["NOMAD_TASK_DIR"] = c.TaskDir() + "/local"
	l.simulateNomadStart(c, "secret")
	l.must(os.WriteFile(c.TaskDir()+"/local/of-root", []byte("secret"), 0o600))
	l.must(os.WriteFile(c.TaskDir()+"/local/of-nomad", []byte("given"), 0o644))
	l.must(os.Chown(c.TaskDir()+"/local/of-nomad", 65534, 65534))

	for _, name := range []string{"local/conf/job", "tmp/job", "secrets/job"} {
		job.Files = append(job.Files, gang.JobspecFile{Destination: name, Mode: 0o644, Data: "secret"})
	}
	run := l.tenantRun(userSpec(acmeID))
	run.SingleUse = true
	run.World = 4
	run.Peers = append(run.Peers, run.Peers...)
	script = "cd $NOMAD_TASK_DIR/..; out=$GANGD_OUTPUT_DIR; " + script
	run.Overrides = gang.Encode(gang.Overrides{Args: []string{"-ec", script}, Jobspec: &job})
	l.openFor(c, run)
	l.awaitReport("the Ready report", isReady)
	return l.runToEnd(run)
}

func TestOutput_HasAllNewFilesAfterAnyKindOfExit(t *testing.T) {
	const script = `printf 1 >$out/a; printf 2 >in-task; mkdir -p ~/runs/empty; printf 3 >~/runs/b; printf 4 >local/conf/c
		printf 5 >$GANGD_FILES_DIR/d; printf 6 >$GANGD_FILES_DIR/../e; printf 7 >mnt/volume/f; printf 8 >$TMPDIR/g; printf 9 >~/.netrc
		mkdir $out/.cache ~/runs/__pycache__; printf 10 >$out/.cache/h; touch ~/runs/__pycache__/i
		printf 11 >$GANGD_CHECKPOINT_DIR/state; printf 12 >$GANGD_CHECKPOINT_DIR.zip; printf 13 >../alloc/j; `
	for name, c := range map[string]struct{ state, end string }{
		"success":                     {"state", "exit 0"},
		"failure":                     {"state", "exit 7"},
		"crash":                       {"state", "kill -9 $$"},
		"success with a Latin-1 name": {"caf\xe9", `cd $GANGD_CHECKPOINT_DIR; mv state "$(printf 'caf\351')"`},
	} {
		t.Run(name, func(t *testing.T) {
			l := newLab(t)
			if ended := l.runJob(gang.Jobspec{}, script+c.end); !ended.GetUploading() {
				t.Errorf("unexpected Ended report: %v", ended)
			}
			l.requireOutput("sea-1", deliverytest.Files{
				"a": "1", "in-task": "2", "runs/empty/": "", "runs/b": "3", "conf/c": "4", "d": "5", "e": "6", ".cache/h": "10", c.state: "11",
				"checkpoint.zip": "12", "j": "13",
			})
		})
	}
}

func TestOutput_IsEmptyIfAJobWritesNothing(t *testing.T) {
	l := newLab(t)
	if ended := l.runJob(gang.Jobspec{}, "test -x $GANGD_RSH; cat $GANGD_HOSTFILE local/conf/job mnt/volume/data"); ended.GetOutcome() != linkpb.Outcome_OUTCOME_SUCCEEDED || ended.GetUploading() {
		t.Errorf("unexpected Ended report: %v", ended)
	}
	l.requireOutput("sea-1", nil)
}

func TestOutput_OfAChrootJobHasNoMountPoints(t *testing.T) {
	l := newLab(t)
	l.runJob(gang.Jobspec{Chroot: true}, "printf 1 >/local/a; ln -s /local/a $out/b; printf 2 >/alloc/data/c")
	l.requireOutput("sea-1", deliverytest.Files{"a": "1", "b": "1", "c": "2"})
}

// If the program runs as root, file ownership does not distinguish its files from the keeper's, as it does for a tenant.
func TestOutput_IsEmptyIfRootWritesNothing(t *testing.T) {
	l := newLab(t)
	c := l.shellTask("root", "cat $GANGD_HOSTFILE", `processes = "node"`)
	c.Mounts = []plugin.TaskMount{{HostPath: l.hostDir(), TaskPath: "mnt/volume"}, {HostPath: l.hostDir(), TaskPath: "local/a/b"}}
	run := l.tenantRun("")
	l.openFor(c, run)
	l.awaitReport("the Ready report", isReady)
	if ended := l.runToEnd(run); ended.GetOutcome() != linkpb.Outcome_OUTCOME_SUCCEEDED || ended.GetUploading() {
		t.Errorf("unexpected Ended report: %v", ended)
	}
	l.requireOutput("sea-1", nil)
}

func TestOutput_LinksDeliverFilesAndCachesOfTheLane(t *testing.T) {
	l := newLab(t)
	l.runJob(gang.Jobspec{}, `printf 1 >$TMPDIR/a; ln -s $TMPDIR/a $out/temp
		printf 2 >~/model; ln -s ~/model $out/best; ln -s best $out/last; ln -s ~/of-nomad $out/given
		hub=~/.cache/hub; mkdir -p $hub/blobs $hub/snapshot; printf 3 >$hub/blobs/x; ln -s ../blobs/x $hub/snapshot/weights
		ln -s $hub/snapshot $out/snapshot; ln -s $hub/blobs/x $GANGD_CHECKPOINT_DIR/state`)
	got, listing := l.fetchOutput("sea-1")
	for name, want := range map[string]string{"temp": "1", "model": "2", "best": "2", "given": "given", "snapshot/weights": "3", "state": "3"} {
		if got[name] != want {
			t.Errorf("%s has %q, want %q", name, got[name], want)
		}
	}
	if got["last"] != "2" && got["last"] != "-> best" || len(got) != 7 || listing.Warnings != nil {
		t.Errorf("got %q with the warnings %q", got, listing.Warnings)
	}
}

func TestOutput_LinksAndRenamesCannotLeakTheLanesFiles(t *testing.T) {
	for name, script := range map[string]string{
		"links": `for p in secrets secrets/nomad_token secrets/job private/vault_token local/conf local/conf/job tmp tmp/job \
			mnt/volume mnt/volume/data local/of-root; do
			for dir in $out ~ $GANGD_CHECKPOINT_DIR; do ln -s $PWD/$p $dir/link-$(echo $p | tr / -); done; done`,
		"renames into the output":       `mv local/of-root local/conf $out; ln tmp/job $out/linked`,
		"renames into the project":      `mv local/of-root local/conf $GANGD_FILES_DIR`,
		"renames into the checkpoint":   `mv local/of-root local/conf local/checkpoints/*/*/checkpoint`,
		"renames beside the checkpoint": `mv local/of-root local/conf local/checkpoints/*/rank-0`,
		"renames into alloc":            `mv local/of-root local/conf ../alloc`,
		"renames in the home":           `mv -f local/of-root local/of-nomad; mv local/conf local/other`,
	} {
		t.Run(name, func(t *testing.T) {
			l := newLab(t)
			if ended := l.runJob(gang.Jobspec{}, script+"; printf 1 >$out/result"); ended.GetOutcome() != linkpb.Outcome_OUTCOME_SUCCEEDED {
				t.Fatalf("unexpected Ended report: %v", ended)
			}
			got, _ := l.fetchOutput("sea-1")
			for name, content := range got {
				if content == "secret" {
					t.Errorf("the output has %s", name)
				}
			}
			if got["result"] != "1" {
				t.Errorf("got output %q, want it to contain the result file", got)
			}
		})
	}
}

// Nothing is uploaded until all gangs have run.
func TestOutput_OfAWarmLaneBelongsToTheGangThatWroteIt(t *testing.T) {
	l := newLab(t)
	c := l.shellTask("warm", `[ $GANGD_GANG_ID = idle ] && exit
		printf $GANGD_GANG_ID | tee $GANGD_GANG_ID local/home >>local/history`, `processes = "node"`)
	l.must(os.WriteFile(filepath.Join(c.TaskDir(), "local/history"), nil, 0o644))
	l.openFor(c, l.tenantRun(""))
	l.awaitReport("the Ready report", isReady)
	for _, id := range []string{"a", "idle", "b"} {
		run := l.tenantRun("")
		run.Gang = id
		l.runToEnd(run)
	}
	l.requireOutput("a", deliverytest.Files{"a": "a", "home": "a"})
	l.requireOutput("idle", nil)
	l.requireOutput("b", deliverytest.Files{"b": "b", "home": "b"}) // the file history belongs to the template
}

func TestExit_IsReportedAfterItsLaneIsGone(t *testing.T) {
	l := newLab(t)
	c := l.shellTask("exits", "exit 7", `processes = "node"`)
	l.startGang(c, "")
	l.wait(c.ID)
	l.destroy(c.ID)
	if exits := spool.Exits(l.stateDir, []string{"lane-1"}); exits != nil {
		t.Errorf("got recorded exits %v, want none for a live lane", exits)
	}

	l.must(os.RemoveAll(l.stateDir)) // as a reboot does
	go l.driver.Fingerprint(t.Context(), func(plugin.Fingerprint) {})
	var exits []*linkpb.RecordedExit
	eventually(t, "the node's hello reports the exit", func() bool {
		l.mu.Lock()
		defer l.mu.Unlock()
		for _, hello := range l.hellos {
			exits = hello.GetExits()
		}
		return len(exits) > 0
	})
	var code int32
	ended := false
	for _, report := range exits[0].GetReports() {
		code = max(code, report.GetError().GetExitCode())
		ended = ended || isEnded(report)
	}
	if code != 7 || !ended || exits[0].GetAllocation() != "alloc-1" || exits[0].GetFailedMillis() == 0 {
		t.Errorf("got recorded exits %v, want exit code 7 of alloc-1", exits)
	}
}
