package dirtar

import (
	"encoding/json"
	"errors"
	"maps"
	"os/exec"
	"strings"
	"testing"

	"github.com/gangd/gangd/internal/gang"
)

// roundTrip encodes and decodes a baseline, as the spool does.
func roundTrip(t *testing.T, b Baseline) (read Baseline) {
	must(t, json.Unmarshal(gang.Encode(b), &read))
	return read
}

func TestBaseline_ListsOnlyChanges(t *testing.T) {
	for script, want := range map[string]tree{
		"cat src/a; rm src/b":                                           {},
		"printf m >runs/model":                                          {"runs/model": "m"},
		"printf 3 >src/a":                                               {"src/a": "3"},
		"cp -p src/a runs/":                                             {"runs/a": "1"},
		"cp -p src/a src/b":                                             {"src/b": "1"},
		"mv src old":                                                    {"old/a": "1", "old/b": "2"},
		"rm -r src; touch src":                                          {"src": ""},
		"rm data; mkdir data; touch data/x":                             {"data/x": ""},
		"touch runs/7; ln -s $PWD/runs/7 last":                          {"runs/7": "", "last": "-> runs/7"},
		"mkdir secrets; touch secrets/result":                           {"secrets/result": ""},
		"mkdir -p runs/new/empty":                                       {"runs/new/empty/": ""},
		"mkdir -p .cache/a new/node_modules; touch .cache/a/b":          {},
		"mkdir .runs; touch .runs/a .env uv.lock .cache":                {".runs/a": "", ".env": "", "uv.lock": "", ".cache": ""},
		"mkdir -p e/bin e/lib; touch e/pyvenv.cfg e/bin/python e/model": {"e/model": ""},
		"mkdir bin; touch pyvenv.cfg bin/python model":                  {"model": ""},
		"touch src/b":                                                   {"src/b": "2"},
		"mkdir .git env src/__pycache__; touch env/pyvenv.cfg":          {},
		"mkdir -p env/conda-meta .uv; touch .uv/CACHEDIR.TAG":           {},
		"mkdir venv; touch venv/result":                                 {"venv/result": ""},
		// The loop waits for the file system's clock to tick.
		`m=$(stat -c %y src/a) c=$(stat -c %z src/a)
		while [ "$(stat -c %z src/a)" = "$c" ]; do printf 3 >src/a; touch -d "$m" src/a; done`: {"src/a": "3"},
	} {
		dir := tree{"src/a": "1", "src/b": "2", "runs/.gitkeep": "", "data": "-> /datasets", "caf\xe9/\xff": "3"}.create(t)
		baseline, err := NewBaseline(dir)
		must(t, err)
		program := exec.Command("sh", "-ec", script)
		program.Dir = dir.Name()
		must(t, program.Run())

		l := new(Listing)
		l.Add(t.Context(), Source{Root: dir, Paths: []string{dir.Name()}, Baseline: roundTrip(t, baseline)})
		if got := packAndMerge(t, l); !maps.Equal(got, want) || l.Warning() != "" || l.Empty() != (len(want) == 0) {
			t.Errorf("%s: got %v in %d entries, and warning %q; want %v", script, got, len(l.Entries), l.Warning(), want)
		}
	}
}

func TestBaseline_WarnsOfLinkToUnchangedFile(t *testing.T) {
	for target, skipped := range map[string]bool{"old/a": true, "old": true, "link": true, "link/a": true, "new": false, ".": false} {
		dir := tree{"old/a": "1"}.create(t)
		baseline, err := NewBaseline(dir)
		must(t, errors.Join(err, dir.Mkdir("new", 0o755), dir.Symlink("old", "link"), dir.Symlink(target, "best")))
		l := new(Listing)
		l.Add(t.Context(), Source{Root: dir, Baseline: baseline})
		if (len(l.Entries) == 1) != skipped || strings.Contains(l.Warning(), "best") != skipped {
			t.Errorf("link to %s: got %d entries and the warning %q, want the link skipped only if its target is unchanged", target, len(l.Entries), l.Warning())
		}
	}
}

func TestBaseline_OmitsExcludedAndHiddenEntriesOfAHome(t *testing.T) {
	b := Baseline{}
	b.Exclude("mnt/data", ".aws/config")
	b.MarkHome()
	dir := tree{"mnt/data/set": "1", ".aws/token": "2", ".netrc": "3", "runs/.best": "4"}.create(t)
	l := new(Listing)
	l.Add(t.Context(), Source{Root: dir, Baseline: roundTrip(t, b)})
	if got, want := packAndMerge(t, l), (tree{"runs/.best": "4"}); !maps.Equal(got, want) {
		t.Errorf("got %v, want %v", got, want)
	}
}
