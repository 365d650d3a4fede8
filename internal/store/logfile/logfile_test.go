package logfile

import (
	"errors"
	"maps"
	"os"
	"path/filepath"
	"testing"
)

func TestWriter_KeepsNewestFilesAcrossRestarts(t *testing.T) {
	for backups, want := range []map[string]string{
		{"log": "ee"},
		{"log": "ee", "log.1": "oversized"},
		{"log": "ee", "log.1": "oversized", "log.2": "ccdd"},
	} {
		dir := t.TempDir()
		for _, text := range []string{"aa", "bb", "cc", "dd", "oversized", "ee"} {
			w := Writer{Path: filepath.Join(dir, "log"), MaxBytes: 4, Backups: backups}
			if _, err := w.Write([]byte(text)); errors.Join(err, w.Close()) != nil {
				t.Fatalf("write %q: %v", text, err)
			}
		}
		got := make(map[string]string)
		entries, _ := os.ReadDir(dir)
		for _, entry := range entries {
			text, _ := os.ReadFile(filepath.Join(dir, entry.Name()))
			got[entry.Name()] = string(text)
		}
		if !maps.Equal(got, want) {
			t.Errorf("%d backups: files = %v, want %v", backups, got, want)
		}
	}
}

func TestWriter_RecoversFromError(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "later")
	w := Writer{Path: filepath.Join(dir, "log"), MaxBytes: 4}
	defer w.Close()
	if _, err := w.Write([]byte("a")); !errors.Is(err, os.ErrNotExist) {
		t.Fatalf("Write without a directory returned %v, want ErrNotExist", err)
	}
	if err := os.Mkdir(dir, 0o700); err != nil {
		t.Fatal(err)
	}
	if _, err := w.Write([]byte("a")); err != nil {
		t.Error(err)
	}
}
