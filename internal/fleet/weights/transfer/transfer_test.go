package transfer

import (
	"context"
	"errors"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/gangd/gangd/internal/fleet/weights"
	"github.com/gangd/gangd/internal/store/blob/blobtest"
)

const twoPieceBytes = weights.PieceBytes + 1000

// countReads counts the GET requests that reach S3, and passes each to inspect.
func countReads(s3 *blobtest.S3, inspect func(*http.Request)) *atomic.Int64 {
	reads := new(atomic.Int64)
	s3.Plan(http.MethodGet, slices.Repeat([]blobtest.Fault{func(server http.Handler, w http.ResponseWriter, r *http.Request) {
		reads.Add(1)
		inspect(r)
		server.ServeHTTP(w, r)
	}}, 100)...)
	return reads
}

func reasonHas(text string) func(weights.NodeStatus) bool {
	return func(s weights.NodeStatus) bool { return strings.Contains(s.Reason, text) }
}

func TestTransfer_PeersReadOriginOnce(t *testing.T) {
	s3 := blobtest.NewS3(t)
	nodes := []string{"a", "b", "c", "d", "e"}
	f := newFleet(t, s3.URL, weights.Settings{}, nodes...)
	digest, file := f.push("model", twoPieceBytes)
	reads := countReads(s3, func(*http.Request) {})
	f.fetch(digest, nodes...)
	f.checkContent(digest, file)
	if reads.Load() != 3 {
		t.Errorf("the origin was read %d times for a manifest and two pieces, want 3", reads.Load())
	}
}

func TestTransfer_CorruptPeerIsReplacedAndRepaired(t *testing.T) {
	t.Parallel()
	f := newFleet(t, "file://"+t.TempDir(), weights.Settings{}, "a", "b")
	digest, file := f.push("model", twoPieceBytes)
	f.fetch(digest, "a")
	path := f.runnerPath("a", digest, file)
	info, err := os.Stat(path)
	must(t, err)
	must(t, errors.Join(os.Chmod(path, 0o644), os.WriteFile(path, make([]byte, file.Bytes), 0), os.Chtimes(path, time.Time{}, info.ModTime())))
	f.fetch(digest, "b")
	f.checkContent(digest, file)
}

func TestTransfer_DeadPeerIsReplaced(t *testing.T) {
	t.Parallel()
	f := newFleet(t, "file://"+t.TempDir(), weights.Settings{}, "b")
	stop := f.start("a", t.TempDir())
	digest, file := f.push("model", 1000)
	f.fetch(digest, "a")
	stop() // the planner is not notified
	f.fetch(digest, "b")
	f.checkContent(digest, file)
}

func TestTransfer_SurvivesBadOriginAndRestart(t *testing.T) {
	t.Parallel()
	origin, dir := t.TempDir(), t.TempDir()
	f := newFleet(t, "file://"+origin, weights.Settings{})
	stop := f.start("a", dir)
	digest, file := f.push("model", 1000)
	piece := filepath.Join(origin, weights.PieceKey(file.Pieces[0]))
	must(t, os.Rename(piece, piece+".away"))
	f.requestDownloads(digest, "a")
	f.runUntil(digest, reasonHas("no such object"))
	must(t, os.WriteFile(piece, make([]byte, file.Bytes), 0o644))
	f.runUntil(digest, reasonHas("cannot read the blob store: piece 0 of model is corrupt"))
	stop()
	must(t, os.Rename(piece+".away", piece))
	f.start("a", dir)
	f.fetch(digest)
	f.checkContent(digest, file)
}

func TestTransfer_EscapingPathFailsEveryDownload(t *testing.T) {
	t.Parallel()
	f := newFleet(t, "file://"+t.TempDir(), weights.Settings{}, "a", "b")
	digest, _ := f.push("../outside", 10)
	f.requestDownloads(digest, "a", "b")
	f.runUntil(digest, reasonHas(`"../outside": the path escapes`))
	if left, _ := filepath.Glob(f.nodes["a"].cfg.Dir + "/*/*"); len(left) > 0 {
		t.Errorf("the cache holds %v, want nothing", left)
	}
}

func TestTransfer_RespectsBandwidthCap(t *testing.T) {
	t.Parallel()
	f := newFleet(t, "file://"+t.TempDir(), weights.Settings{BandwidthMbit: 16}, "a", "b", "c")
	digest, _ := f.push("model", 1e6+chunkBytes)
	for _, nodes := range [][]string{{"a"}, {"b", "c"}} { // node a first receives one copy, and then sends two
		started := time.Now()
		least := time.Duration(len(nodes)) * 450 * time.Millisecond
		f.fetch(digest, nodes...)
		if time.Since(started) < least {
			t.Errorf("%v took %s, but the cap requires %s", nodes, time.Since(started), least)
		}
	}
}

func TestPeerServer_RejectsInvalidRequests(t *testing.T) {
	t.Parallel()
	f := newFleet(t, "file://"+t.TempDir(), weights.Settings{}, "a")
	digest, file := f.push("model", 100)
	other, otherFile := f.push("other", 200)
	f.fetch(digest, "a")
	f.fetch(other, "a")
	r := f.nodes["a"].Report()
	ticket := weights.Ticket(r.Secret, digest)
	for _, c := range []struct{ ticket, certificate, id, byteRange, want string }{
		{"", r.Certificate, file.ID(), "bytes=0-9", "401"},
		{weights.Ticket(r.Secret, other), r.Certificate, file.ID(), "bytes=0-9", "401"},
		{ticket, r.Certificate, otherFile.ID(), "bytes=0-9", "404"},
		{ticket, r.Certificate, file.ID(), "", "416"},
		{ticket, r.Certificate, file.ID(), "bytes=0-100", "416"},
		{ticket, r.Certificate, file.ID(), "bytes=-5-9", "416"},
		{ticket, r.Certificate, file.ID(), "bytes=0-9,20-29", "416"},
		{ticket, weights.Sum(nil), file.ID(), "bytes=0-9", "certificate"},
	} {
		peer := newPeerSource(weights.Fetch{Digest: digest, Source: weights.Source{Address: r.Address, Certificate: c.certificate, Ticket: c.ticket}}, true)
		if _, err := peer.get(t.Context(), "/files/"+c.id, c.byteRange); err == nil || !strings.Contains(err.Error(), c.want) {
			t.Errorf("case %+v: got error %v", c, err)
		}
		peer.close()
	}
}

func TestPeerServer_RetriesUntilAddressIsKnown(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	lookups := 0
	must(t, os.Mkdir(filepath.Join(dir, "files"), 0o700))
	n := New(Config{Dir: dir, Log: hclog.NewNullLogger(), Host: func(ctx context.Context) (string, error) {
		lookups++
		if lookups == 1 {
			return "", errors.New("not known yet")
		}
		return loopback(ctx)
	}})
	var running sync.WaitGroup
	running.Go(func() { n.Run(t.Context()) })
	t.Cleanup(running.Wait)
	for <-n.Changed(); n.Report().Address == ""; {
		<-n.Changed()
	}
	if got := n.Report().Address; !strings.HasPrefix(got, "127.0.0.1:") {
		t.Errorf("the reported address is %s, want one on 127.0.0.1", got)
	}
}

func TestOpenBody_SilentSourceTimesOut(t *testing.T) {
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		w.(http.Flusher).Flush()
		<-r.Context().Done()
	}))
	defer server.Close()
	peer := newPeerSource(weights.Fetch{Source: weights.Source{Address: server.Listener.Addr().String()}}, false)
	content, err := openBody(context.Background(), 50*time.Millisecond, newThrottle(), func(int) {}, peer.manifest)
	if err == nil {
		_, err = io.ReadAll(content)
		content.Close()
	}
	if err == nil || !strings.Contains(err.Error(), "no data for 50ms") {
		t.Fatalf("got %v, want the silence timeout", err)
	}
}
