package tenantcache

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/gangd/gangd/plugins/driver/allocdir"
	"github.com/gangd/gangd/plugins/driver/process"
)

const mib = 1 << 20

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// node is a store with its janitor, on a disk that is large unless a test changes it.
type node struct {
	t     *testing.T
	store Store
	disk  Disk
	limit *int64
}

func newNode(t *testing.T) *node {
	large := allocdir.Space{Bytes: 1 << 40, Inodes: 1 << 30}
	return &node{t: t, store: In(t.TempDir()), disk: Disk{Total: large, Spare: large}}
}

func (n *node) acquire(tenant string) *Lease {
	n.t.Helper()
	l, err := n.store.Acquire(tenant, nil, "lane-of-"+tenant)
	must(n.t, err)
	return l
}

func cached(l *Lease, name string) string { return filepath.Join(l.View(), CacheDir, name) }

func exists(path string) bool {
	_, err := os.Lstat(path)
	return err == nil
}

// download starts a gang that caches a file, and returns its lease.
func (n *node) download(tenant string, bytes int) *Lease {
	n.t.Helper()
	l := n.acquire(tenant)
	must(n.t, os.WriteFile(cached(l, "file"), make([]byte, bytes), 0o600))
	return l
}

// sweep runs a new janitor, as a restarted driver would.
func (n *node) sweep() {
	n.t.Helper()
	janitor := Janitor{MaxBytes: n.limit}
	must(n.t, janitor.Sweep(n.t.Context(), n.store, func() Disk { return n.disk }))
}

func (n *node) requireTenants(want ...string) {
	n.t.Helper()
	var got []string
	for _, c := range n.store.list() {
		tenant, _, _ := strings.Cut(filepath.Base(string(c)), ".")
		got = append(got, tenant)
	}
	if !slices.Equal(got, want) {
		n.t.Fatalf("the node has the caches of %q, want %q", got, want)
	}
}

func TestAcquire_SeparatesTenantsAndUsers(t *testing.T) {
	n := newNode(t)
	n.download("acme", 1).Release()
	n.sweep()
	if !exists(cached(n.acquire("acme"), "file")) {
		t.Error("the file did not outlive its gang")
	}
	for _, tenant := range []string{"globex", "acme.0", "acme/x", "../acme", ".."} {
		if l := n.acquire(tenant); exists(cached(l, "file")) || filepath.Dir(string(l.cache)) != string(n.store) {
			t.Errorf("tenant %q got %s", tenant, l.View())
		}
	}
	user := &process.Credential{UID: 2100000001, GID: 2100000001}
	l, err := n.store.Acquire("acme", user, "lane")
	must(t, err)
	must(t, l.inCacheAsUser(func(root *os.Root) error { return root.WriteFile("huggingface/model", nil, 0o600) }))
	if exists(cached(l, "file")) {
		t.Error("the tenant's new user got the cache of its old one")
	}
}

func TestAcquire_ConcurrentGangsShareOneCache(t *testing.T) {
	n := newNode(t)
	var gangs sync.WaitGroup
	for i := range 8 {
		gangs.Go(func() {
			l, err := n.store.Acquire("acme", nil, fmt.Sprint(i))
			if err != nil {
				t.Error(err)
				return
			}
			l.Release()
		})
	}
	n.sweep()
	gangs.Wait()
	n.requireTenants("acme")
}

func TestAcquire_ReplacesABrokenCache(t *testing.T) {
	for name, breakCache := range map[string]func(*Lease) error{
		"discarded":     func(l *Lease) error { return os.WriteFile(cached(l, discardFile), nil, 0o600) },
		"deleted":       func(l *Lease) error { return os.RemoveAll(cached(l, ".")) },
		"store deleted": func(l *Lease) error { return os.RemoveAll(filepath.Dir(string(l.cache))) },
		"rebooted":      func(l *Lease) error { return os.WriteFile(l.cache.join(currentFile), []byte("other"), 0o600) },
		"another owner": func(l *Lease) error { return os.Chown(cached(l, huggingFaceDir), 7, 7) },
	} {
		t.Run(name, func(t *testing.T) {
			n := newNode(t)
			old := n.download("acme", 1)
			old.Release()
			must(t, breakCache(old))
			if next := n.download("acme", 1); next.View() == old.View() {
				t.Error("the next gang got the same cache")
			}
			n.sweep()
			n.requireTenants("acme")
		})
	}
}

func TestRelease_LeavesNoToken(t *testing.T) {
	n := newNode(t)
	l := n.acquire("acme")
	token := cached(l, "huggingface/token")
	must(t, os.Remove(token)) // a logout, and then a login
	must(t, os.WriteFile(token, []byte("secret"), 0o600))
	must(t, os.WriteFile(filepath.Join(l.Private(), "stored_tokens"), []byte("secret"), 0o600))
	must(t, os.WriteFile(filepath.Join(l.View(), l.Scratch(), "package"), nil, 0o600))
	l.Release()
	if content, err := os.ReadFile(token); err == nil {
		t.Errorf("the cache has the token %q", content)
	}
	n.sweep()
	if exists(l.Private()) || exists(filepath.Join(l.View(), l.Scratch())) {
		t.Error("the gang's own files have stayed")
	}
	n.requireTenants("acme")
}

func TestSweep_DeletesTheLargestCacheFirst(t *testing.T) {
	for name, limit := range map[string]func(*node){
		"the setting":            func(n *node) { n.limit = new(int64(4 * mib)) },
		"a fifth of the disk":    func(n *node) { n.disk.Total.Bytes = 20 * mib },
		"no more than it leaves": func(n *node) { n.disk.Spare.Bytes = 2 * mib },
	} {
		t.Run(name, func(t *testing.T) {
			n := newNode(t)
			n.download("a", mib).Release()
			n.download("b", 2*mib).Release()
			n.download("c", 3*mib).Release()
			n.sweep()
			n.requireTenants("a", "b", "c")
			limit(n)
			n.sweep()
			n.requireTenants("a", "b")
		})
	}
}

func TestSweep_LimitsInodes(t *testing.T) {
	n := newNode(t)
	n.disk.Total.Inodes = 500
	n.download("a", mib).Release()
	l := n.acquire("b")
	for i := range 100 {
		must(t, os.WriteFile(cached(l, fmt.Sprint(i)), nil, 0o600))
	}
	l.Release()
	n.sweep()
	n.requireTenants("a")
}

func TestSweep_DeletesACacheOnlyAfterItsLastGang(t *testing.T) {
	n := newNode(t)
	n.limit = new(int64(mib))
	running := n.download("acme", 2*mib)
	n.sweep()
	must(t, n.store.Reclaim(func() bool { return true }))
	next := n.acquire("acme")
	if !exists(cached(running, "file")) || exists(cached(next, "file")) {
		t.Error("the running gang must keep the large cache, and the next one must get a new cache")
	}
	running.lock.Close() // its keeper is killed
	n.sweep()
	if exists(running.View()) || !exists(next.View()) {
		t.Error("only the large cache must be deleted")
	}
}

func TestSweep_DeletesACacheThatWasUnusedForAMonth(t *testing.T) {
	n := newNode(t)
	leases := []*Lease{n.acquire("idle"), n.acquire("running")}
	leases[0].Release()
	n.sweep()
	for _, l := range leases {
		must(t, os.Chtimes(l.cache.join(currentFile), time.Time{}, time.Now().Add(-31*24*time.Hour)))
	}
	n.sweep()
	n.requireTenants("running")
}

func TestSweep_DoesNotMeasureAnUnusedCacheAgain(t *testing.T) {
	n := newNode(t)
	n.limit = new(int64(mib))
	l := n.download("acme", 1)
	l.Release()
	n.sweep()
	must(t, os.WriteFile(cached(l, "file"), make([]byte, 2*mib), 0o600)) // only a walk would find it
	n.sweep()
	n.requireTenants("acme")
	n.acquire("acme").Release()
	n.sweep()
	n.requireTenants()
}

func TestStore_FollowsNoLinks(t *testing.T) {
	n := newNode(t)
	n.limit = new(int64(mib))
	outside := t.TempDir()
	must(t, os.WriteFile(filepath.Join(outside, "token"), make([]byte, 2*mib), 0o600))
	l := n.acquire("acme")
	for _, link := range []string{cached(l, "link"), filepath.Join(l.Private(), "link"), filepath.Join(l.View(), l.Scratch(), "link")} {
		must(t, os.Symlink(outside, link))
	}
	n.sweep()
	if !l.cache.isCurrent() {
		t.Error("the links' target was measured")
	}
	must(t, os.RemoveAll(cached(l, huggingFaceDir)))
	must(t, os.Symlink(outside, cached(l, huggingFaceDir)))
	l.Release()
	n.sweep()
	n.requireTenants()
	if info, err := os.Lstat(filepath.Join(outside, "token")); err != nil || info.Size() != 2*mib {
		t.Errorf("the file outside has changed: %v, %v", info, err)
	}
}

func TestReclaim_DeletesNoMoreThanNeeded(t *testing.T) {
	n := newNode(t)
	n.download("a", mib).Release()
	n.download("b", 2*mib).Release()
	running := n.download("c", 3*mib)
	defer running.Release()
	n.sweep()
	must(t, n.store.Reclaim(func() bool { return len(n.store.list()) == 3 }))
	n.requireTenants("a", "c")
}

func TestGrowth_ChargesALaneForWhatItAdded(t *testing.T) {
	n := newNode(t)
	n.download("acme", 4*mib).Release()
	for lane, mibs := range []int{1, 2} {
		n.sweep()
		l, err := n.store.Acquire("acme", nil, fmt.Sprint(lane))
		must(t, err)
		defer l.Release()
		must(t, os.WriteFile(cached(l, fmt.Sprint(lane)), make([]byte, mibs*mib), 0o600))
	}
	if growth := n.store.Growth(t.Context()); growth["0"].Bytes/mib != 1 || growth["1"].Bytes/mib != 2 || len(growth) != 2 {
		t.Errorf("got %v, want 1 MiB and 2 MiB", growth)
	}
}

func TestGrowth_ChargesNoLaneForAGangThatHasEnded(t *testing.T) {
	for _, swept := range []bool{false, true} {
		n := newNode(t)
		long, err := n.store.Acquire("acme", nil, "long")
		must(t, err)
		defer long.Release()
		n.download("acme", 4*mib).Release()
		if swept {
			n.sweep()
		}
		if growth := n.store.Growth(t.Context())["long"]; growth.Bytes >= mib {
			t.Errorf("swept %t: the lane is charged %d bytes that another gang has added", swept, growth.Bytes)
		}

		n.sweep()
		must(t, os.WriteFile(cached(long, "own"), make([]byte, 2*mib), 0o600))
		if growth := n.store.Growth(t.Context())["long"]; growth.Bytes/mib != 2 {
			t.Errorf("swept %t: the lane is charged %d bytes, want its own 2 MiB", swept, growth.Bytes)
		}
	}
}
