package main

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/gangd/gangd/internal/node/link/linkpb"
	"github.com/gangd/gangd/internal/nomad/plugin"
	"github.com/gangd/gangd/internal/nomad/plugin/plugintest"
)

func TestVolumes_AreMountedOnlyInTheLane(t *testing.T) {
	l := newLab(t)
	tools := t.TempDir()
	data := t.TempDir()
	target := filepath.Join(t.TempDir(), "new", "data")
	script := "#!/bin/sh\n! touch tools/forbidden && cp single " + target + "/copy-$RANK\n"
	if err := os.WriteFile(filepath.Join(tools, "run"), []byte(script), 0o755); err != nil {
		t.Fatal(err)
	}
	c := l.task("volumes", "")
	c.DriverConfig = plugintest.Config(t, l.driver.TaskConfigSchema(), "command = \"tools/run\"\nprotocol = \"none\"")
	c.Mounts = []plugin.TaskMount{
		{HostPath: tools, TaskPath: "tools", ReadOnly: true},
		{HostPath: filepath.Join(tools, "run"), TaskPath: "single"},
		{HostPath: data, TaskPath: target, Propagation: "host-to-task"},
	}
	l.startGang(c, "")
	if ended := l.awaitReport("the Ended report", isEnded).GetEnded(); ended.Outcome != linkpb.Outcome_OUTCOME_SUCCEEDED {
		t.Fatalf("unexpected Ended report: %v", ended)
	}
	if copied, err := os.ReadFile(filepath.Join(data, "copy-1")); string(copied) != script {
		t.Errorf("the volume has %q: %v", copied, err)
	}
	if mounts, err := os.ReadFile("/proc/self/mounts"); err != nil || strings.Contains(string(mounts), target) {
		t.Errorf("the host sees the mount, or its mounts are unreadable: %v", err)
	}
}
