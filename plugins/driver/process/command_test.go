package process

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

func TestStart_ExplainsBrokenScripts(t *testing.T) {
	for content, want := range map[string]string{"#!/bin/sh\r\n": "CRLF", "#!/no/such/python\n": "interpreter", "true\n": "needs a #! line"} {
		script := filepath.Join(t.TempDir(), "run.sh")
		if err := os.WriteFile(script, []byte(content), 0o644); err != nil {
			t.Fatal(err)
		}
		if _, err := LookPath(script, "", ""); !errors.Is(err, os.ErrPermission) || !strings.Contains(err.Error(), "chmod +x") {
			t.Errorf("without the executable bit: %v", err)
		}
		if err := os.Chmod(script, 0o755); err != nil {
			t.Fatal(err)
		}
		resp, _, _ := spawn(t, request{Commands: []Command{{Path: script, Argv: []string{script}, Dir: "/"}}})
		if !strings.Contains(fmt.Sprint(resp.Errors), want) {
			t.Errorf("%q: got %q, want %q", content, resp.Errors, want)
		}
	}
}

func TestStart_NamesTheDirectoryThatKeepsTheUserOut(t *testing.T) {
	base, err := os.MkdirTemp("/tmp", "closed") // t.TempDir is private, and TMPDIR may be private too
	if err != nil {
		t.Fatal(err)
	}
	defer os.RemoveAll(base)
	dataDir := filepath.Join(base, "data")
	taskDir := filepath.Join(dataDir, "alloc", "task")
	if err := errors.Join(os.Chmod(base, 0o711), os.MkdirAll(taskDir, 0o755), os.Chmod(dataDir, 0o700)); err != nil {
		t.Fatal(err)
	}
	command := Command{Path: "/bin/true", Argv: []string{"true"}, Dir: taskDir, Credential: &Credential{UID: 65534, GID: 65534}}
	resp, _, _ := spawn(t, request{Commands: []Command{command}})
	if got := fmt.Sprint(resp.Errors); !strings.Contains(got, "may not enter "+dataDir+";") || !strings.Contains(got, "chmod 711") {
		t.Errorf("got %s, want an error that names the directory and the remedy", got)
	}
}
