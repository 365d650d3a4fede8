package dirtar

import (
	"errors"
	"maps"
	"os"
	"os/exec"
	"strings"
	"testing"
)

func TestBaseline_ListsOnlyChanges(t *testing.T) {
	for script, want := range map[string]tree{
		"cat src/a; rm src/b":                  {},
		"printf m >runs/model":                 {"runs/model": "m"},
		"printf 3 >src/a":                      {"src/a": "3"},
		"cp -p src/a runs/":                    {"runs/a": "1"},
		"cp -p src/a src/b":                    {"src/b": "1"},
		"mv src old":                           {"old/a": "1", "old/b": "2"},
		"rm -r src; touch src":                 {"src": ""},
		"rm data; mkdir data; touch data/x":    {"data/x": ""},
		"touch runs/7; ln -s $PWD/runs/7 last": {"runs/7": "", "last": "-> runs/7"},
		"mkdir secrets; touch secrets/key":     {},
		"touch src/b":                          {"src/b": "2"},
		"mkdir .git env src/__pycache__; touch env/pyvenv.cfg": {},
		"mkdir -p env/conda-meta .uv; touch .uv/CACHEDIR.TAG":  {},
		"mkdir venv; touch venv/result":                        {"venv/result": ""},
		// The loop waits for the file system's clock to tick.
		`m=$(stat -c %y src/a) c=$(stat -c %z src/a)
		while [ "$(stat -c %z src/a)" = "$c" ]; do printf 3 >src/a; touch -d "$m" src/a; done`: {"src/a": "3"},
	} {
		dir := tree{"src/a": "1", "src/b": "2", "runs/.gitkeep": "", "data": "-> /datasets"}.create(t)
		baseline, err := NewBaseline(dir)
		must(t, err)
		program := exec.Command("sh", "-ec", script)
		program.Dir = dir.Name()
		must(t, program.Run())

		l := new(Listing)
		l.Add(t.Context(), Source{Root: dir, Paths: []string{dir.Name()}, Baseline: baseline})
		if got := transfer(t, l); !maps.Equal(got, want) || l.Warning() != "" || l.Empty() != (len(want) == 0) {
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
		if l.Add(t.Context(), Source{Root: dir, Baseline: baseline}); (len(l.Entries) == 1) != skipped || strings.Contains(l.Warning(), "best") != skipped {
			t.Errorf("link to %s: got %d entries, and warning %q", target, len(l.Entries), l.Warning())
		}
	}
}

func TestExcluding_ListsOnlyWhatTheUserAdded(t *testing.T) {
	for uid, want := range map[int]tree{os.Geteuid(): {"runs/model": "m"}, os.Geteuid() + 1: {}} {
		dir := tree{"local/scratch": "1", "runs/model": "m"}.create(t)
		l := new(Listing)
		l.Add(t.Context(), Source{Root: dir, Baseline: Excluding([]string{"local"}, uid)})
		if got := transfer(t, l); !maps.Equal(got, want) {
			t.Errorf("for user %d: got %v, want %v", uid, got, want)
		}
	}
}
