package container

import (
	"cmp"
	"errors"
	"fmt"
	"strconv"
	"strings"
	"syscall"
	"testing"

	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/plugins/driver/allocdir"
	"github.com/gangd/gangd/plugins/driver/process"
)

// withAndWithoutIDMapping runs a test twice: normally, and with its layers on ramfs, which has no ID-mapped mounts.
func withAndWithoutIDMapping(t *testing.T, test func(lab)) {
	t.Run("ID-mapped", func(t *testing.T) { test(newLab(t)) })
	t.Run("chowned", func(t *testing.T) {
		l := newLab(t)
		l.runOnHost("mv base disk; mkdir base; mount -t ramfs ramfs base; cp -a disk/. base")
		if !l.open(Config{}).image.metacopy {
			t.Fatal("ramfs has ID-mapped mounts")
		}
		test(l)
	})
}

func TestCreate_LocatesTheStartAndHomeDirectoriesInTheLayer(t *testing.T) {
	l := newLab(t)
	l.runOnHost("ln -s /home/app base/work")
	r := l.open(Config{User: "app"})
	c, err := r.Create(l.Context(), Spec{Dir: "/work", Program: "sh"})
	l.must(err)
	l.requireOutput(c, "echo weights >/work/model", "")
	if c.Dir != "/home/app" || c.Home != "/home/app" {
		t.Errorf("Dir = %q and Home = %q, want /home/app for both", c.Dir, c.Home)
	}
	if got := l.runOnHost("cat " + c.Layer + c.Dir + "/*"); got != "weights" {
		t.Errorf("the layer has %q", got)
	}
}

func TestRuntime_Users(t *testing.T) {
	withAndWithoutIDMapping(t, func(l lab) {
		l.runOnHost("mkdir -m 1777 volume")
		for _, c := range []struct {
			Config
			script, want string
		}{
			{Config{}, "id -un; chown app:video /root/file; stat -c %U:%G / /root/file /home/app; setpriv --reuid app --regid app --init-groups sh -c 'id -G >/dev/stderr'",
				"root root:root app:video app:app 1000 44"},
			{Config{User: "app"}, "id -u; cat /home/app/file; denied cat /root/file; denied touch /bin/x; chown :video /home/app; sudo-id -u", "1000 app 0"},
			{Config{User: "app:video"}, "id -g", "44"},
			{Config{User: "1000680000"}, "id -u; id -g; id -un; id -u app", "1000680000 0 gangd 1000"},
			{Config{HostUser: true, Name: "acme"}, "id -un; stat -c %U /root; cat /home/app/file; touch /bin/x; denied chown 5 /bin/x", "acme acme app"},
			{Config{HostUser: true, Host: &process.Credential{UID: 1000, GID: 1000}}, "id -u; cat /root/file /home/app/file", "1000 root app"},
			{Config{HostUser: true, Host: &process.Credential{}}, "id -u; cat /home/app/file; denied chown 5 /bin/sh", "0 app"},
		} {
			r := l.open(c.Config)
			l.requireOutput(l.create(r, Bind{Source: l.path("volume"), Target: "/volume"}), c.script+"; touch /volume/new", c.want)
			if got, host := l.runOnHost("stat -c %u:%g volume/new; rm volume/new"), r.cfg.Host; got != fmt.Sprintf("%d:%d", host.UID, host.GID) {
				l.Errorf("%+v: on the host, the container's file belongs to %s", c.Config, got)
			}
		}
		if got := l.runOnHost("stat -c %u base/root/file; [ ! -e base/bin/x ]"); got != "0" {
			l.Errorf("a container has changed the layer's owner to %s", got)
		}
	})
}

func TestRuntime_RootHasOnlyItsTenantsRights(t *testing.T) {
	l := newLab(t)
	l.runOnHost(fmt.Sprintf(`mkdir -m 1777 volume; echo public >private/file; cp base/bin/id volume; chmod 4755 volume/id
		umask 027; cd volume; echo secret >of-root; echo shared >of-group; chgrp %d of-group; echo own >own; chown %d own`, tenantGroup, tenantID))
	volume := Bind{Source: l.path("volume"), Target: "/volume", OfHost: true}
	other := l.open(Config{Host: &process.Credential{UID: tenantID + 1, GID: tenantID + 1}, SubordinateIDs: subordinate + gang.SubordinateIDs})
	l.requireOutput(l.create(other, volume), "umask 027; cd /volume; echo secret >of-tenant; echo secret >of-app; chown app:app of-app", "")

	r := l.open(Config{})
	l.requireOutput(l.create(r, volume, Bind{Source: volume.Source, Target: "/ro", ReadOnly: true}), `cd /volume; cat own of-group; ./id -u
		for f in of-root of-tenant of-app; do
			denied cat $f; denied chown root $f; denied rm -f $f; denied setpriv --reuid app --regid app --clear-groups cat $f
		done
		denied touch /ro/new; denied mount -o remount,bind,rw /ro; denied ls /proc/$PPID/root/; denied ls /../..`+l.dir+`
		ls /proc/self/fd`, "own shared 0 0 1 2 3")
	// The file is readable, but its directory is not.
	_, err := r.Create(t.Context(), Spec{Binds: []Bind{{Source: l.path("private/file"), Target: "/file", OfHost: true, Create: true}}, Dir: "/", Program: "sh"})
	if !errors.As(err, new(*InputError)) {
		t.Errorf("bind below an inaccessible directory: got %v, want an InputError", err)
	}
}

func TestContainer_VariablesApplyOnlyInside(t *testing.T) {
	l := newLab(t)
	// The host's loader would complain that it cannot find the library.
	l.runOnHost("gcc -shared -nostdlib -xc /dev/null -o base/inside.so")
	l.requireOutput(l.create(l.open(Config{})), "echo $LD_PRELOAD", "/inside.so", "LD_PRELOAD=/inside.so")
}

func TestRuntime_RanksShareOnlyTemporaryFiles(t *testing.T) {
	l := newLab(t)
	r := l.open(Config{})
	first, second := l.create(r), l.create(r)
	l.requireOutput(first, "echo own >/own; echo shared >/tmp/new; echo too >/var/tmp/new; readlink /proc/self/ns/user >/tmp/users", "")
	l.requireOutput(second, `cat /tmp/file /tmp/new /var/tmp/new; [ ! -e /own ]; [ "$(readlink /proc/self/ns/user)" = "$(cat /tmp/users)" ]`, "image shared too")
	l.requireOutput(first, "cat /own", "own")
	l.must(r.Clear())
	l.requireOutput(l.create(r), "ls /tmp /var/tmp; [ ! -e /own ]", "/tmp: file /var/tmp:")
}

func TestRuntime_ManyLayers(t *testing.T) {
	withAndWithoutIDMapping(t, func(l lab) {
		// Each layer replaces one file, adds one, and deletes the one that the layer below has added.
		l.runOnHost(`for i in $(seq 250); do mkdir -p $i/d; echo $i >$i/d/last; : >$i/d/$i; mknod $i/d/$((i-1)) c 0 0; done`)
		layers := append([]string{"250"}, strings.Fields(l.runOnHost("seq 250"))...)
		l.requireOutput(l.create(l.open(Config{}, layers...)), "ls /d; cat /d/last", "250 last 250")
	})
}

func TestRuntime_LinksStayInTheImage(t *testing.T) {
	l := newLab(t)
	l.runOnHost(`mkdir -m 777 outside; echo data >file; echo 'host:x:5:5::/:' >passwd
		ln -s $PWD/outside base/mnt; ln -s $PWD/outside/hosts base/etc/hosts; ln -sf $PWD/passwd base/etc/passwd`)
	l.requireOutput(l.create(l.open(Config{}), Bind{Source: l.path("file"), Target: "/mnt/file"}), "cat /mnt/file; id -un", "data root")
	if got := l.runOnHost("ls outside"); got != "" {
		t.Errorf("the set-up created %s on the host", got)
	}
	if _, err := Open(t.Context(), spawner, l.config(Config{User: "host"})); !errors.As(err, new(*InputError)) {
		t.Errorf("user from the host's passwd file: got %v, want an InputError", err)
	}
}

func TestRuntime_RejectsInvalidSpecs(t *testing.T) {
	l := newLab(t)
	l.runOnHost("mkdir task empty; touch file; ln -s / base/top")
	r := l.open(Config{})
	task := Bind{Source: l.path("task"), Target: l.path("task")}
	for name, spec := range map[string]Spec{
		"missing program":               {Program: "python"},
		"program outside PATH":          {Program: "sh", Dir: "/bin", SearchPath: "/usr/bin"},
		"not executable":                {Program: "/etc/passwd"},
		"source is a socket":            {Binds: []Bind{{Source: "/dev/stderr", Target: "/log", Create: true}}},
		"working directory is a file":   {Dir: "/bin/sh"},
		"missing source":                {Binds: []Bind{{Source: l.path("missing"), Target: "/x", Create: true}}},
		"file over a directory":         {Binds: []Bind{{Source: l.path("file"), Target: "/home"}}},
		"bind hides the root":           {Binds: []Bind{{Source: l.path("empty"), Target: "/top"}}},
		"bind hides the task directory": {Binds: []Bind{task, {Source: l.path("empty"), Target: l.dir}}, Keep: []string{task.Target}},
	} {
		spec.Program = cmp.Or(spec.Program, "sh")
		spec.Dir = cmp.Or(spec.Dir, "/")
		if _, err := r.Create(t.Context(), spec); !errors.As(err, new(*InputError)) {
			t.Errorf("%s: got %v, want an InputError", name, err)
		}
	}
}

func TestRuntime_WritableBindBelowAReadOnlyOne(t *testing.T) {
	l := newLab(t)
	l.runOnHost("install -d -m 777 nfs nfs/saves")
	nfs := Bind{Source: l.path("nfs"), Target: "/nfs", ReadOnly: true}
	saves := Bind{Source: l.path("nfs/saves"), Target: "/nfs/saves"}
	l.requireOutput(l.create(l.open(Config{}), saves, nfs, saves), "cd /nfs; touch saves/a; touch b 2>/dev/null || echo * */*", "saves saves/a")
}

func TestRuntime_KeepsTheTenantsGroups(t *testing.T) {
	l := newLab(t)
	l.runOnHost("install -d -m 2770 -g 70000 team")
	r := l.open(Config{Host: &process.Credential{UID: 1500, GID: 1500, Groups: []int{1500, 44, 70000}}})
	l.requireOutput(l.create(r, Bind{Source: l.path("team"), Target: "/team"}), "cd /team; touch a b; chown app a; chown :44 b", "")
	if got := l.runOnHost("stat -c %g team/a team/b"); got != "70000 44" {
		t.Errorf("on the host, the files have the groups %s", got)
	}
}

func TestContainer_DeletedFilesCountForDiskPressure(t *testing.T) {
	l := newLab(t)
	l.runOnHost("head -c 8M /dev/urandom >base/large; cp /bin/sleep base/bin")
	r := l.open(Config{})
	pid, err := strconv.Atoi(l.output(l.create(r).Command(process.Command{
		Argv: []string{"sh", "-ec", "exec 3>/tmp/x; rm /tmp/x; cat /large >&3; sleep 600 >&3 2>&3 & echo $!"}, Dir: "/",
	})))
	l.must(err)
	defer syscall.Kill(pid, syscall.SIGKILL)
	if got := allocdir.Measure(t.Context(), r.cfg.Dir, []int{pid}).Bytes >> 20; got != 8 {
		t.Errorf("measured %d MiB, want 8", got)
	}
}
