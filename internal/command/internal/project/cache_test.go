package project

import (
	"fmt"
	"os"
	"testing"
)

// workspace submits one directory repeatedly.
type workspace struct {
	dir     string
	cluster fakeCluster
	options Options
}

func newWorkspace(t *testing.T, script string) *workspace {
	dir, _ := runShell(t, script, nil)
	w := &workspace{dir: dir, cluster: fakeCluster{}, options: testOptions(t, t.Logf)}
	w.options.Stored = w.cluster.has
	w.options.CacheDir = t.TempDir()
	return w
}

// submit packs and uploads the directory, and checks that a node would get exactly what the directory has now.
func (w *workspace) submit(t *testing.T) Archive {
	t.Helper()
	archive, err := Pack(t.Context(), w.dir, w.options)
	if err != nil {
		t.Fatal(err)
	}
	const compare = `tar xzm; diff -r --no-dereference . %[1]s; diff <(find . -executable | sort) <(cd %[1]s; find . -executable | sort)`
	runShell(t, fmt.Sprintf(compare, w.dir), w.cluster.upload(t, archive))
	return archive
}

func TestCache_AnUnchangedProjectIsExaminedButNotPacked(t *testing.T) {
	w := newWorkspace(t, `echo made-up >.env; printf 'true\r\n' >a.sh; ln -s ../gone link`)
	w.submit(t)
	warnings := 0
	w.options.Warn = func(string, ...any) { warnings++ }
	again := w.submit(t)
	if again.Parts[0].Content != nil {
		t.Error("the unchanged project was packed again")
	}
	if len(again.Credentials) != 1 || warnings != 2 {
		t.Errorf("got credentials %v and %d warnings, want .env and 2", again.Credentials, warnings)
	}
}

func TestCache_MissesNoChange(t *testing.T) {
	w := newWorkspace(t, "seq 100000 >a; touch -d @1 a; ln -s a link")
	w.submit(t)
	for _, edit := range []string{
		"printf x | dd of=a bs=1 seek=500000 conv=notrunc; touch -d @1 a", // keeps the size, time and inode
		"chmod +x a",
		"mv a b",
		"ln -sf b link",
		"mkdir empty",
		"rm link",
	} {
		runShell(t, "cd "+w.dir+"; "+edit, nil)
		w.submit(t)
	}
}

func TestCache_IsOnlyAHint(t *testing.T) {
	w := newWorkspace(t, "echo a >a")
	w.submit(t)

	clear(w.cluster) // the cluster lacks the uploads, as for another tenant or after they expire
	w.submit(t)

	runShell(t, "truncate -s 30 "+w.options.CacheDir+"/*.json", nil)
	w.submit(t)

	w.options.CacheDir = os.DevNull + "/unusable"
	w.submit(t)
}
