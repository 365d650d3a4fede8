package spool

import (
	"net/url"
	"os"
	"path/filepath"
	"slices"

	"google.golang.org/protobuf/proto"

	"github.com/gangd/gangd/internal/node/link/linkpb"
	"github.com/gangd/gangd/plugins/driver/allocdir"
	"github.com/gangd/gangd/plugins/driver/lane"
)

// exitsDir is a directory in the spool. It has one file for each GPU, which holds the exit of the last run that had
// this GPU as its first. One file is enough, because a leader assigns a GPU to another run only after it has stored
// the previous run's exit.
const exitsDir = ".exits"

// RecordExit stores a run's exit until another run with the same first GPU has ended.
func RecordExit(alloc allocdir.Dir, laneDir lane.Dir, gpus []string, exit *linkpb.RecordedExit) error {
	if alloc == "" || len(gpus) == 0 {
		return nil
	}
	content, err := proto.Marshal(exit)
	if err != nil {
		return err
	}
	spool, err := ensureSpool(alloc, laneDir)
	if err != nil {
		return err
	}
	path := filepath.Join(spool, exitsDir, url.PathEscape(gpus[0]))
	if err := os.MkdirAll(filepath.Dir(path), 0o700); err != nil {
		return err
	}
	return os.WriteFile(path, content, 0o600) // need not be atomic, because nothing reads it while its keeper is alive
}

// Exits returns the recorded exits of the lanes that are not live.
func Exits(stateDir string, live []string) []*linkpb.RecordedExit {
	dir := filepath.Join(Dir(stateDir), exitsDir)
	files, _ := os.ReadDir(dir) // the directory does not exist before the first run
	var exits []*linkpb.RecordedExit
	for _, file := range files {
		exit := new(linkpb.RecordedExit)
		content, err := os.ReadFile(filepath.Join(dir, file.Name()))
		if err != nil || proto.Unmarshal(content, exit) != nil {
			continue // a crash of the host has truncated the file
		}
		if exit.GetLane() != "" && !slices.Contains(live, exit.GetLane()) {
			exits = append(exits, exit)
		}
	}
	return exits
}
