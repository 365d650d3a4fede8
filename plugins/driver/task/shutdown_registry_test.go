package task

import (
	"os"
	"testing"

	"github.com/gangd/gangd/plugins/driver/process"
)

func TestShutdown_FindsTheStateDirOfARunningPlugin(t *testing.T) {
	registry := t.TempDir()
	live := t.TempDir()
	stale := t.TempDir()
	self, err := process.Find(os.Getpid())
	if err != nil {
		t.Fatal(err)
	}
	other := process.Ref{PID: self.PID, Started: self.Started + 1}
	registerStateDir(registry, live, self)
	registerStateDir(registry, stale, other)
	code := ShutdownMain([]string{"-state-dir", t.TempDir(), "-registry", registry})
	if code != 0 || announcedShutdown(live) == nil || announcedShutdown(stale) != nil {
		t.Fatalf("exit code %d; announced shutdown for the running plugin = %v, for the exited plugin = %v; want it only for the running one", code, announcedShutdown(live), announcedShutdown(stale))
	}
	registerStateDir(registry, live, other)
	if announcedShutdown(live) == nil {
		t.Error("a restart of the plugin canceled the shutdown")
	}
	registerStateDir(t.TempDir(), live, self)
	if announcedShutdown(live) != nil {
		t.Error("the shutdown outlasted a restart of the unit")
	}
}
