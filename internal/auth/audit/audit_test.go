package audit

import (
	"bytes"
	"encoding/json"
	"os"
	"path/filepath"
	"testing"

	"github.com/hashicorp/go-hclog"
)

func readEntries(t *testing.T, path string) []Entry {
	t.Helper()
	text, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	var out []Entry
	for _, line := range bytes.Split(bytes.TrimSpace(text), []byte("\n")) {
		var e Entry
		if err := json.Unmarshal(line, &e); err != nil {
			t.Fatalf("%s: %v: %s", path, err, line)
		}
		out = append(out, e)
	}
	return out
}

// Rotation keeps the newest entries intact, in no more than the configured number of files.
func TestLog_RotatesWithinItsLimits(t *testing.T) {
	path := filepath.Join(t.TempDir(), "audit.jsonl")
	const maxBytes, keep = 400, 2
	for run := range 2 { // simulates an agent restart
		l, err := Open(path, maxBytes, keep, hclog.NewNullLogger())
		if err != nil {
			t.Fatal(err)
		}
		for i := range 50 {
			l.Write(Entry{Method: "POST", Path: "/v1/gangs", Status: 100*run + i})
		}
		if err := l.Close(); err != nil {
			t.Fatal(err)
		}
	}
	files, err := filepath.Glob(path + "*")
	if err != nil || len(files) != keep+1 {
		t.Fatalf("error = %v, files = %v; want the log and two rotated files", err, files)
	}
	want := 149
	for _, name := range []string{path, path + ".1", path + ".2"} {
		info, err := os.Stat(name)
		if err != nil || info.Size() > maxBytes || info.Mode().Perm() != 0o600 {
			t.Errorf("%s: %v, %v", name, info, err)
		}
		all := readEntries(t, name)
		for i := len(all) - 1; i >= 0; i-- {
			if all[i].Status != want {
				t.Fatalf("%s has entry %d, want %d", name, all[i].Status, want)
			}
			want--
		}
	}
}

func TestLog_FallsBackToTheAgentLog(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "gone")
	if err := os.Mkdir(dir, 0o700); err != nil {
		t.Fatal(err)
	}
	var out bytes.Buffer
	l, err := Open(filepath.Join(dir, "audit.jsonl"), 10, 1, hclog.New(&hclog.LoggerOptions{Output: &out}))
	if err != nil {
		t.Fatal(err)
	}
	l.Write(Entry{Path: "/first"})
	if err := os.RemoveAll(dir); err != nil {
		t.Fatal(err)
	}
	l.Write(Entry{Path: "/second"}) // triggers a rotation
	if !bytes.Contains(out.Bytes(), []byte("/second")) {
		t.Errorf("the agent's log lacks the second entry: %s", out.String())
	}
}

// A file that cannot be rotated, for example in a directory owned by root, does not grow beyond its limit.
func TestLog_KeepsItsSizeLimitIfRotationFails(t *testing.T) {
	path := filepath.Join(t.TempDir(), "audit.jsonl")
	if err := os.MkdirAll(filepath.Join(path+".1", "in the way"), 0o700); err != nil {
		t.Fatal(err)
	}
	var out bytes.Buffer
	const maxBytes = 400
	l, err := Open(path, maxBytes, 1, hclog.New(&hclog.LoggerOptions{Output: &out}))
	if err != nil {
		t.Fatal(err)
	}
	for i := range 20 {
		l.Write(Entry{Status: 100 + i})
	}
	info, err := os.Stat(path)
	if err != nil || info.Size() > maxBytes {
		t.Errorf("Stat = %v, %v; want a file within the size limit", info, err)
	}
	if written := len(readEntries(t, path)) + bytes.Count(out.Bytes(), []byte(`"status"`)); written != 20 {
		t.Errorf("%d of 20 entries are in the file or the agent's log", written)
	}
}
