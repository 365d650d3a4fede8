package cgroup

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"
)

// The test creates device files, and a shell in the group tries to open them. No driver is loaded, so opening an
// allowed device fails with "no such device", and opening any other fails as not permitted.
func TestAllowDevices_DeniesOtherDevices(t *testing.T) {
	all := Detect()
	for name, h := range map[string]Hierarchies{
		"version 1": {v1: all.v1},
		"version 2": {v2: all.v2},
	} {
		t.Run(name, func(t *testing.T) {
			g, err := h.Create(fmt.Sprintf("test-%d-devices", os.Getpid()), Limits{})
			if err != nil {
				t.Skipf("cannot create a cgroup of this version: %v", err)
			}
			if g.Keeper != "" { // Create has moved this process into g.Keeper
				defer os.WriteFile(filepath.Join(h.v2, "cgroup.procs"), []byte("0"), 0)
			}
			t.Cleanup(func() { removeWithRetry(t, g) })
			dir := t.TempDir()
			for file, number := range map[string]uint64{"own": unix.Mkdev(195, 4), "other": unix.Mkdev(195, 5), "pty": unix.Mkdev(136, 900000)} {
				if err := unix.Mknod(filepath.Join(dir, file), unix.S_IFCHR|0o600, int(number)); err != nil {
					t.Skipf("cannot create device files: %v", err)
				}
			}
			if err := unix.Mknod(filepath.Join(dir, "disk"), unix.S_IFBLK|0o600, int(unix.Mkdev(195, 4))); err != nil {
				t.Fatal(err)
			}
			err = g.AllowDevices([]Device{{Major: 1, Minor: 3}, {Major: 195, Minor: 4}, {Major: 136, Minor: AnyMinor}, {Block: true, Major: 7, Minor: AnyMinor}})
			if errors.Is(err, unix.EPERM) {
				t.Skipf("this machine does not permit device filters: %v", err)
			} else if err != nil {
				t.Fatal(err)
			}
			got := openInGroup(t, g, dir, "/dev/null", "/dev/zero", "own", "other", "pty", "disk")
			want := "/dev/null: opened\n/dev/zero: Operation not permitted\nown: No such device or address\n" +
				"other: Operation not permitted\npty: Input/output error\ndisk: Operation not permitted\nmade\n"
			if got != want {
				t.Errorf("got\n%swant\n%s", got, want)
			}
		})
	}
}

// openInGroup runs a shell in the group that opens the files and creates a device file. It returns one line with the
// outcome of each operation.
func openInGroup(t *testing.T, g Group, dir string, files ...string) string {
	t.Helper()
	cmd := exec.Command("/bin/sh", "-c", `
		read begin
		exec 2>&1
		for f; do (exec 3<"$f" && echo ": $f: opened"); done
		mknod made c 195 6 && echo "x: x: made"`, "sh")
	cmd.Args = append(cmd.Args, files...)
	cmd.Dir = dir
	cmd.Env = append(os.Environ(), "LC_ALL=C")
	begin, err := cmd.StdinPipe()
	if err != nil {
		t.Fatal(err)
	}
	var output strings.Builder
	cmd.Stdout = &output
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	for _, group := range []string{g.V2, g.V1, g.Devices} {
		if group != "" {
			if err := os.WriteFile(filepath.Join(group, "cgroup.procs"), fmt.Append(nil, cmd.Process.Pid), 0); err != nil {
				t.Error(err)
			}
		}
	}
	begin.Write([]byte("\n"))
	begin.Close()
	if err := cmd.Wait(); err != nil {
		t.Error(err)
	}
	var out strings.Builder
	for line := range strings.Lines(output.String()) { // "sh: 5: cannot open own: why", or "sh: 5: own: why"
		parts := strings.Split(strings.TrimSpace(line), ": ")
		if len(parts) > 1 && parts[len(parts)-1] != "made" {
			out.WriteString(strings.TrimPrefix(parts[len(parts)-2], "cannot open ") + ": ")
		}
		out.WriteString(parts[len(parts)-1] + "\n")
	}
	return out.String()
}

func removeWithRetry(t *testing.T, g Group) {
	t.Helper()
	err := g.Remove()
	for deadline := time.Now().Add(10 * time.Second); err != nil && time.Now().Before(deadline); err = g.Remove() {
		time.Sleep(time.Millisecond) // the kernel removes dead processes from the group with a delay
	}
	if err != nil {
		t.Errorf("cannot remove the group: %v", err)
	}
}

func TestAllowDevices_FailsWithoutCgroups(t *testing.T) {
	if err := (Group{}).AllowDevices(nil); err == nil {
		t.Error("AllowDevices succeeded without a cgroup, want an error")
	}
}
