package spool

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/store/checkpoint"
	"github.com/gangd/gangd/internal/store/delivery/deliverytest"
	"github.com/gangd/gangd/plugins/driver/container"
	"github.com/gangd/gangd/plugins/driver/keeper/taskdir"
	"github.com/gangd/gangd/plugins/driver/process"
)

func mount(t *testing.T, kind, target, options string) {
	must(t, os.MkdirAll(target, 0o755), unix.Mount(kind, target, kind, 0, options))
	t.Cleanup(func() { must(t, unix.Unmount(target, unix.MNT_DETACH)) })
}

func TestKeep_BeforeARestartOmitsOnlyWhatTheCheckpointHas(t *testing.T) {
	l := newLab(t, t.TempDir())
	l.draft.CheckpointDirs = []taskdir.OutputDir{{Base: string(l.alloc), Name: "saves", Kind: taskdir.KindCheckpoint}}
	l.register()
	l.run("mkdir ../saves; cd ../saves; printf 1 >saved; printf 2 >changed; printf 3 >new; touch -d @5 saved")

	m := checkpoint.Manifest{Gang: "sea-1", Saved: gang.Saved{Attempt: 1, Step: 1}}
	pool, err := checkpoint.OpenPool(t.Context(), l.store(), m.Point())
	must(t, err)
	saved, err := os.Open(string(l.alloc) + "/saves/saved")
	must(t, err)
	defer saved.Close()
	content, err := pool.Put(t.Context(), saved)
	must(t, err)
	var tree checkpoint.Tree
	for _, name := range []string{"changed", "saved"} {
		tree.Files = append(tree.Files, checkpoint.File{Path: name, Mode: 0o644, Modified: 5e9, Content: content})
	}
	shard, err := checkpoint.PutTree(t.Context(), l.store(), m.Point(), 0, tree)
	must(t, err)
	m.Shards = append(m.Shards, shard)
	must(t, checkpoint.Commit(t.Context(), l.store(), m))

	_, err = KeepUnfinished(l.alloc, l.laneDir, true)
	must(t, err)
	l.requireOutput(files{"changed": "2", "new": "3"})
}

func TestKeep_FollowsNoLinkInPlaceOfTheOutputDirectory(t *testing.T) {
	for _, replace := range []string{"ln -s ../../../other $out", "ln -s missing $out", "mkfifo $out", "rmdir local/output; ln -s ../../other local/output"} {
		l := newLab(t, t.TempDir())
		l.register()
		l.run("mkdir -p ../other/sea-1-1; touch ../other/sea-1-1/secret; rmdir $out; " + replace)
		_, err := KeepUnfinished(l.alloc, l.laneDir, false)
		l.uploadNew()
		got, listing := deliverytest.Fetch(t, l.store(), &gang.Record{ID: "sea-1", Attempt: 1})
		if len(got) > 0 || err == nil && listing.Warnings == nil {
			t.Errorf("%s: got %q with the warnings %q, and %v", replace, got, listing.Warnings, err)
		}
	}
}

func TestKeep_OnAFullDisk(t *testing.T) {
	disk := t.TempDir()
	mount(t, "tmpfs", disk, "size=1m")
	l := newLab(t, disk)
	l.run("printf 0 >local/given")
	l.register()
	l.run("printf 1 >$out/model; printf 2 >local/log; printf 3 >>local/given; ! cat /dev/zero >../filler")
	kept, err := Keep(l.alloc, l.laneDir, Outcome{Succeeded: true, Final: &checkpoint.PartPlan{}})
	must(t, err)
	if !kept.FinalPart {
		t.Error("the outcome was not recorded on the full disk")
	}
	l.requireOutput(files{"model": "1", "log": "2"}) // the pre-existing file belongs to the template
}

func TestKeep_WithoutRoot(t *testing.T) {
	if os.Geteuid() == 0 {
		again := exec.Command("/proc/self/exe", "-test.run=^"+t.Name()+"$")
		again.Dir = "/"
		again.SysProcAttr = &syscall.SysProcAttr{Credential: &syscall.Credential{Uid: 65534, Gid: 65534}}
		if out, err := again.CombinedOutput(); err != nil {
			t.Fatalf("%v: %s", err, out)
		}
		return
	}
	l := newLab(t, t.TempDir())
	l.register()
	l.run(`mkdir $out/closed local/read-only; printf 1 >$out/closed/a; printf 2 >local/read-only/b; printf 3 >c
		chmod 0 $out/closed/a $out/closed c; chmod 500 local/read-only $out`)
	l.keep()
	l.requireOutput(files{"closed/a": "1", "read-only/b": "2", "c": "3"})
}

func TestKeep_AnImagesStartAndHomeDirectories(t *testing.T) {
	const noResult = `rm app/src/main; mkdir app/lib/__pycache__ home/me/.cache; touch app/lib/__pycache__/a home/me/.netrc tmp/a etc/a; `
	const results = noResult + `printf $rank >app/model; printf 1 >>app/config; printf 2 >home/me/log; printf 3 >tmp/b; ln -s /tmp/b app/link`
	for name, c := range map[string]struct {
		dir, script string
		want        files
	}{
		"no result":      {"/app", noResult, nil},
		"no result in /": {"/", noResult, nil},
		"WORKDIR /app":   {"/app", results, files{"model": "0", "model.rank-1": "1", "config": "01", "log": "2", "link": "3"}},
		"WORKDIR /":      {"/", results, files{"app/model": "0", "app/model.rank-1": "1", "app/config": "01", "log": "2", "app/link": "3"}},
		"WORKDIR ~":      {"/home/me", results, files{"log": "2"}},
	} {
		t.Run(name, func(t *testing.T) {
			disk := t.TempDir()
			mount(t, "tmpfs", disk, "") // the test directory may itself be on an overlay
			l := newLab(t, disk)
			l.run("mkdir ../image; cd ../image; mkdir -p app/src app/lib home/me tmp etc; touch app/src/main; printf 0 >app/config")
			for rank := range 2 {
				dir := filepath.Join(string(l.alloc), fmt.Sprint(rank))
				must(t, os.MkdirAll(dir+"/upper", 0o755), os.Mkdir(dir+"/work", 0o755))
				mount(t, "overlay", dir+"/root", fmt.Sprintf("lowerdir=%s/image,upperdir=%s/upper,workdir=%[2]s/work", l.alloc, dir))
				l.draft.Containers = append(l.draft.Containers, &container.Container{Layer: dir + "/upper", Dir: c.dir, Home: "/home/me"})
			}
			l.register()
			l.run("for rank in 0 1; do (cd ../$rank/root; " + c.script + "); done")
			if kept := l.keep(); kept.Files != (c.want != nil) {
				t.Errorf("unexpected result of Keep: %+v", kept)
			}
			if warnings := l.requireOutput(c.want); warnings != nil {
				t.Errorf("got warnings %q, want none", warnings)
			}
		})
	}
}

// runAsTenantWithLauncher configures the lane to run as a tenant, with a command that starts with the launcher.
func (l *lab) runAsTenantWithLauncher(launcher string) {
	words := strings.Fields(launcher + " program")
	l.draft.Task.User = &process.Credential{UID: 65534, GID: 65534}
	l.draft.Lane.RunAsTenant = true
	l.draft.Lane.Command = words[0]
	l.draft.Lane.Args = words[1:]
	l.draft.Lane.LauncherLen = len(words) - 1
}

func TestKeep_WithholdsRootsPrivateFilesBehindAnyLauncher(t *testing.T) {
	for _, launcher := range []string{"", "env", "docker run", "apptainer exec"} {
		l := newLab(t, t.TempDir())
		l.runAsTenantWithLauncher(launcher)
		l.run("umask 077; printf 1 >local/.env; printf 2 >token; mkdir local/keys; printf 3 >local/keys/key")
		l.register()
		l.run("mv local/.env local/a; mv token $out; mv local/keys local/b; printf 4 >$out/model; chown 65534 $out/model")
		l.keep()
		l.requireOutput(files{"model": "4"})
	}
}

func TestKeep_DeliversWhatALauncherWritesAsRoot(t *testing.T) {
	for _, launcher := range []string{"script", "docker run", "sudo apptainer exec"} {
		l := newLab(t, t.TempDir())
		l.runAsTenantWithLauncher(launcher)
		l.register()
		l.run("umask 077; printf 1 >$out/model")
		l.keep()
		l.requireOutput(files{"model": "1"})
	}
}

func TestKeep_FollowsALinkToADirectoryThatTheProgramWrote(t *testing.T) {
	l := newLab(t, t.TempDir())
	l.run("mkdir local/given; printf 1 >local/given/data")
	l.register()
	l.run("mkdir local/run; printf 2 >local/run/model; ln -s $PWD/local/run $out/best; ln -s $PWD/local/given $out/data")
	l.keep()
	l.requireOutput(files{"run/model": "2", "best/model": "2"})
}

func TestKeep_DropsAShortcutToTheOutputDirectorySilently(t *testing.T) {
	l := newLab(t, t.TempDir())
	l.register()
	l.run("ln -s $out local/outputs; printf 1 >local/outputs/model; ln -s $PWD/local $out/home; ln -s outputs/model local/through")
	l.keep()
	if warnings := l.requireOutput(files{"model": "1", "through": "1"}); warnings != nil {
		t.Errorf("got warnings %q, want none", warnings)
	}
}
