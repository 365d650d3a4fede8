package devcluster

import (
	"errors"
	"net"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
)

func writeProgram(t *testing.T, path, script string) {
	t.Helper()
	must(t, os.MkdirAll(filepath.Dir(path), 0o755))
	must(t, os.WriteFile(path, []byte("#!/bin/sh\n"+script+"\n"), 0o755))
}

func requireMentions(t *testing.T, err error, parts ...string) {
	t.Helper()
	for _, part := range parts {
		if err == nil || !strings.Contains(err.Error(), part) {
			t.Errorf("the error does not mention %q: %v", part, err)
		}
	}
}

func TestMissingPrograms_AreReportedTogether(t *testing.T) {
	path := t.TempDir()
	t.Setenv("PATH", path)
	writeProgram(t, path+"/consul", "echo Consul v1.7.3")
	_, err := findPrograms(t.Context(), t.TempDir()+"/bin/gangd")
	requireMentions(t, err, "nomad is not on PATH", "/nomad/install", "consul is version 1.7.3", "1.14 or newer", "gangd-driver", "gangd-ddim")
}

func TestPrograms_PreferOwnPluginsToPath(t *testing.T) {
	path, prefix := t.TempDir(), t.TempDir()
	t.Setenv("PATH", path)
	want := programs{
		"nomad": path + "/nomad", "consul": prefix + "/bin/consul", "gangd-ddim": prefix + "/bin/gangd-ddim",
		"gangd-driver": prefix + "/lib/gangd/plugins/gangd-driver", "gangd-device": path + "/gangd-device",
	}
	for _, file := range want {
		writeProgram(t, file, "echo Product v1.14.0+ent")
	}
	writeProgram(t, path+"/gangd-driver", "")
	got, err := findPrograms(t.Context(), prefix+"/bin/gangd")
	must(t, err)
	for name := range want {
		if got[name] != want[name] {
			t.Errorf("%s is %s, want %s", name, got[name], want[name])
		}
	}
}

func TestPrograms_TheWheelUsesACompleteInstallation(t *testing.T) {
	prefix, err := filepath.EvalSymlinks(t.TempDir())
	must(t, err)
	path := t.TempDir()
	t.Setenv("PATH", path)
	driver := prefix + "/lib/gangd/plugins/gangd-driver"
	for _, file := range []string{path + "/nomad", path + "/consul", prefix + "/bin/gangd-ddim", prefix + "/lib/gangd/plugins/gangd-device", driver} {
		writeProgram(t, file, "echo Product v1.14.0")
	}
	must(t, os.Symlink(prefix+"/bin/gangd-ddim", path+"/gangd-ddim"))
	self := t.TempDir() + "/venv/bin/gangd"
	got, err := findPrograms(t.Context(), self)
	must(t, err)
	if got["gangd-driver"] != driver {
		t.Errorf("gangd-driver is %s, want %s", got["gangd-driver"], driver)
	}

	must(t, os.Remove(driver))
	_, err = findPrograms(t.Context(), self)
	requireMentions(t, err, "gangd-driver", filepath.Dir(driver))
}

func TestBusyPort_IsNamedInTheError(t *testing.T) {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	must(t, err)
	defer listener.Close()
	err = Ports{Base: listener.Addr().(*net.TCPAddr).Port}.checkFree(1)
	if !errors.Is(err, syscall.EADDRINUSE) {
		t.Errorf("got %v, want EADDRINUSE", err)
	}
	requireMentions(t, err, listener.Addr().String(), "-base-port")
}

func TestOptionsOutOfRange(t *testing.T) {
	requireMentions(t, Options{Nodes: 0, Ports: Ports{DefaultBasePort}}.Validate(), "-nodes")
	requireMentions(t, Options{Nodes: 101, Ports: Ports{DefaultBasePort}}.Validate(), "-nodes")
	requireMentions(t, Options{Nodes: 2, RealGPUs: true, Ports: Ports{DefaultBasePort}}.Validate(), "-nodes", "-real-gpus")
	requireMentions(t, Options{Nodes: 1, Ports: Ports{80}}.Validate(), "-base-port")
	requireMentions(t, Options{Nodes: 1, Ports: Ports{65500}}.Validate(), "-base-port")
}
