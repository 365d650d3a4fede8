package archive

import (
	"context"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"io/fs"
	"net/http/httptest"
	"os"
	"path/filepath"
	"runtime"
	"runtime/debug"
	"slices"
	"syscall"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/prometheus/client_golang/prometheus"

	"github.com/gangd/gangd/gangd/client"
	"github.com/gangd/gangd/internal/api"
	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/gang/ganginfo"
	"github.com/gangd/gangd/internal/store/blob"
)

var benchDir = flag.String("history.dir", "", "keep the archives of BenchmarkFirstPage in this directory, and reuse them")

const (
	benchTenants = 40
	benchSpan    = 14 * day
)

var benchEnd = time.Date(2027, 1, 15, 0, 0, 0, 0, time.UTC)

// emptyConsul makes the whole page come from the archive.
type emptyConsul struct{ api.Scheduler }

func (emptyConsul) Leader() (string, bool) { return "", true }

func (emptyConsul) Gangs(context.Context, ganginfo.Selection) ([]ganginfo.Status, int, error) {
	return nil, 0, nil
}

type listsOnly struct{ *Archive }

func (listsOnly) Replay(context.Context, []gang.Spec) ([]ganginfo.Status, error) { return nil, nil }

// BenchmarkFirstPage requests one tenant's first 1,000 gangs of the last week from the HTTP handler.
func BenchmarkFirstPage(b *testing.B) {
	defer debug.SetGCPercent(debug.SetGCPercent(400)) // the agent's default
	root := *benchDir
	if root == "" {
		root = b.TempDir()
	}
	for _, size := range []int{100_000, 1_000_000} {
		b.Run(fmt.Sprint(size), func(b *testing.B) {
			a := populatedArchive(b, filepath.Join(root, fmt.Sprint(size)), size)
			server, err := api.New(api.Options{Scheduler: emptyConsul{}, History: listsOnly{a}, Registry: prometheus.NewRegistry(), Log: hclog.NewNullLogger()})
			if err != nil {
				b.Fatal(err)
			}
			firstPage := func() *httptest.ResponseRecorder {
				w := httptest.NewRecorder()
				server.Handler().ServeHTTP(w, httptest.NewRequest("GET", fmt.Sprint("/v1/gangs?tenant=tenant-0&since_ms=", benchEnd.Add(-7*day).UnixMilli()), nil))
				return w
			}
			before := liveHeap()
			var page client.Gangs
			if err := json.Unmarshal(firstPage().Body.Bytes(), &page); err != nil || len(page.Gangs) != api.DefaultListLimit || page.Incomplete != "" {
				b.Fatalf("got %d gangs (incomplete: %q, error: %v), want a full page", len(page.Gangs), page.Incomplete, err)
			}
			var took []time.Duration
			cpu := cpuTime(b)
			for b.Loop() {
				started := time.Now()
				firstPage()
				took = append(took, time.Since(started))
			}
			b.ReportMetric((cpuTime(b)-cpu).Seconds()*1000/float64(len(took)), "cpu-ms/op")
			slices.Sort(took)
			after := liveHeap()
			runtime.KeepAlive(server)
			b.ReportMetric(took[len(took)/2].Seconds()*1000, "p50-ms")
			b.ReportMetric(took[len(took)-1].Seconds()*1000, "max-ms")
			b.ReportMetric(after, "heap-KiB")
			b.ReportMetric(after-before, "heap-growth-KiB")
		})
	}
}

func cpuTime(b *testing.B) time.Duration {
	var usage syscall.Rusage
	if err := syscall.Getrusage(syscall.RUSAGE_SELF, &usage); err != nil {
		b.Fatal(err)
	}
	return time.Duration(usage.Utime.Nano() + usage.Stime.Nano())
}

func liveHeap() (kib float64) {
	runtime.GC()
	runtime.GC() // empties sync.Pools
	var m runtime.MemStats
	runtime.ReadMemStats(&m)
	return float64(m.HeapAlloc) / 1024
}

// populatedArchive writes the records and index entries of an archive without syncing them. Other tenants'
// records are hard links, because the benchmark never reads them.
func populatedArchive(b *testing.B, dir string, size int) *Archive {
	store, err := blob.Open(b.Context(), "file://"+dir)
	if err != nil {
		b.Fatal(err)
	}
	b.Cleanup(func() { store.Close() })
	a := &Archive{Store: store}
	if _, err := store.Stat(b.Context(), a.collection().progressKey()); err == nil {
		return a
	}
	create := func(key string, write func(name string) error) string {
		name := filepath.Join(dir, key)
		err := write(name)
		if errors.Is(err, fs.ErrNotExist) {
			err = errors.Join(os.MkdirAll(filepath.Dir(name), 0o755), write(name))
		}
		if err != nil && !errors.Is(err, fs.ErrExist) {
			b.Fatal(err)
		}
		return name
	}
	var source string
	for i := range size {
		g := benchGang(i, benchEnd.Add(-benchSpan+benchSpan/time.Duration(size)*time.Duration(i)))
		keys := a.IndexKeys(&g)
		if record := a.collection().recordKey(string(g.ID)); i%benchTenants == 0 {
			source = create(record, func(name string) error { return os.WriteFile(name, gang.Encode(g), 0o644) })
		} else {
			keys = append(keys, record)
		}
		for _, key := range keys {
			create(key, func(name string) error { return os.Link(source, name) })
		}
	}
	if err := a.Indexer().Step(b.Context()); err != nil {
		b.Fatal(err)
	}
	return a
}

// benchGang is a gang of eight GPUs that has succeeded in one attempt.
func benchGang(i int, accepted time.Time) ganginfo.Status {
	const node, sum = "30c4f1de-5a0b-4e52-9d0c-7b8f6a3e2100", "9f86d081884c7d659a2feaa0c55ad015a3bf4f1b2b0b822cd15d6c15b0f00a08"
	g := newFinishedGang("train", fmt.Sprint("tenant-", i%benchTenants), accepted)
	at := accepted.UnixMilli()
	g.GPUs = 8
	g.PerNode = 8
	g.Attempt = 1
	g.RunMillis = 60_000
	g.GPUMillis = 480_000
	g.Fence = gang.Fence{Epoch: 1, Index: 42}
	g.Members = gang.Placement{{Node: node, GPUs: []int{0, 1, 2, 3, 4, 5, 6, 7}, Lane: "k3v9qd2mk3v9qd2m"}}
	g.Times = gang.Times{Decided: at, Dispatched: at, Allocated: at, Admitted: at, Ready: at, Started: at, Stepped: at, Ended: at + 60_000}
	g.Attempts = []gang.Attempt{{N: 1, Decided: at, Started: at, Ended: at + 60_000, Members: []gang.AttemptMember{{Node: node, NodeName: "dgx-07", Allocation: node}}}}
	g.Artifact = &gang.Artifact{Key: gang.ResultPrefix(g.ID) + sum + ".mp4", SHA256: sum, Bytes: 1 << 20, ContentType: "video/mp4"}
	g.Spec.Params = []byte(`{"prompt":"a calm sea at dawn, seen from a slowly rising drone","steps":50,"width":1280,"height":720,"frames":81}`)
	return g
}
