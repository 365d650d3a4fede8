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
		t.Fatalf("exit code %d; the running plugin is told %v, and the exited one %v", code, announcedShutdown(live), announcedShutdown(stale))
	}
	registerStateDir(registry, live, other)
	if announcedShutdown(live) == nil {
		t.Error("a restart of the plugin called the shutdown off")
	}
	registerStateDir(t.TempDir(), live, self)
	if announcedShutdown(live) != nil {
		t.Error("the shutdown outlasted a restart of the unit")
	}
}
