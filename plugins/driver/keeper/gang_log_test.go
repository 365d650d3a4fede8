package keeper

import (
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/gangd/gangd/gangd/client"
	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/gang/ganginfo"
	"github.com/gangd/gangd/internal/mailbox"
	"github.com/gangd/gangd/internal/node/link/linkpb"
	"github.com/gangd/gangd/internal/store/blob"
	"github.com/gangd/gangd/internal/store/ranklog"
	"github.com/gangd/gangd/plugins/driver/allocdir"
	"github.com/gangd/gangd/plugins/driver/keeper/machine"
	"github.com/gangd/gangd/plugins/driver/lane"
	"github.com/gangd/gangd/plugins/driver/spool"
)

type recordedStream struct{ strings.Builder }

func (s *recordedStream) Close() error { return s.WriteByte('$') }

func TestTap_UnreadOutputStaysWithItsRun(t *testing.T) {
	read, write, err := os.Pipe()
	if err != nil {
		t.Fatal(err)
	}
	defer read.Close()
	raw, err := read.SyscallConn()
	if err != nil {
		t.Fatal(err)
	}
	outputs := []string{"first\nunterminated", "", "third\n", "fourth"}
	streams := make([]recordedStream, len(outputs))
	pipe := newTap(raw, nil, discardLog{})
	for i, text := range outputs {
		pipe.redirect(&streams[i])
		write.WriteString(text)
	}
	write.Close()
	for err == nil || errors.Is(err, errBoundary) {
		_, err = pipe.Read(make([]byte, 5))
	}
	pipe.close()
	for i, want := range outputs {
		if got := streams[i].String(); got != want+"$" || err != io.EOF {
			t.Errorf("run %d got %q and %v, want %q and one Close", i, got, err, want)
		}
	}
}

// A rank's last line is quoted in the status of the gang during which it dies.
func TestLastLine_IsNeverFromAnEarlierGang(t *testing.T) {
	for _, want := range []string{"", "own"} {
		o := newOutput(lane.Dir(t.TempDir()), lane.Config{}, hclog.NewNullLogger())
		r, write, err := o.attach(0, "stderr")
		if err != nil {
			t.Fatal(err)
		}
		o.gangLog.observe(t.Context(), machine.Dispatch{Run: &linkpb.Run{Gang: "a", Attempt: 1}})
		write.WriteString("secret\nunterminated")
		o.gangLog.observe(t.Context(), machine.Dispatch{Run: &linkpb.Run{Gang: "b", Attempt: 1}})
		write.WriteString(want)
		write.Close()
		<-r.done
		if r.lastLine() != want {
			t.Errorf("the last line is %q, want %q", r.lastLine(), want)
		}
	}
}

func TestGangLog_FollowsASwitch(t *testing.T) {
	failed := func(closing bool) machine.Action {
		return machine.Report{KeeperReport: &linkpb.KeeperReport{Report: &linkpb.KeeperReport_SwitchFailed{SwitchFailed: &linkpb.SwitchFailed{Closing: closing}}}}
	}
	g := newGangLog(hclog.NewNullLogger(), "", "")
	for i, step := range []struct {
		action machine.Action
		want   string
	}{
		{machine.BeginSwitch{Run: &linkpb.Run{Gang: "a", Attempt: 1}}, "a"},
		{failed(false), ""},
		{machine.BeginSwitch{Run: &linkpb.Run{Gang: "b", Attempt: 1}}, "b"},
		{failed(true), "b"}, // the ranks' last lines have yet to arrive
	} {
		g.observe(t.Context(), step.action)
		if g.run.GetGang() != step.want {
			t.Errorf("after step %d the output goes to gang %q, want %q", i, g.run.GetGang(), step.want)
		}
	}
}

func TestGangLog_AttemptEndsDuringOutage(t *testing.T) {
	dir := t.TempDir()
	synctest.Test(t, func(t *testing.T) {
		g := newGangLog(hclog.NewNullLogger(), "", "")
		g.observe(t.Context(), machine.Dispatch{Run: &linkpb.Run{Gang: "a", Attempt: 1, LogPrefix: "logs/", BlobUrl: blob.WithID("file://"+dir, "A")}})
		g.writeNotice("last words")
		g.switchTo(t.Context(), nil)
		time.Sleep(time.Minute)
		if err := os.WriteFile(filepath.Join(dir, blob.IDKey), []byte(`"A"`), 0o600); err != nil {
			t.Fatal(err)
		}
		<-g.uploads[0].ctx.Done()
	})
	if segments, err := os.ReadDir(filepath.Join(dir, "logs")); len(segments) != 1 {
		t.Errorf("got log segments %v, %v; want one", segments, err)
	}
}

func TestGangLog_LaneClosesWithMoreThanFitsInMemory(t *testing.T) {
	const lines = 3000 // 12 MB
	storeDir, state := t.TempDir(), t.TempDir()
	alloc := allocdir.Dir(filepath.Join(t.TempDir(), "alloc"))
	url := blob.WithID("file://"+storeDir, "A")
	record := gang.Record{ID: "a", Attempt: 1, State: gang.Succeeded}
	synctest.Test(t, func(t *testing.T) {
		g := newGangLog(hclog.NewNullLogger(), alloc, lane.DirOf(state, "lane"))
		g.observe(t.Context(), machine.Dispatch{Run: &linkpb.Run{Gang: "a", Attempt: 1, LogPrefix: ranklog.Prefix("a", 0, 1), BlobUrl: url}})
		for i := range lines {
			g.writeNotice(fmt.Sprintf("%04000d", i))
		}
		g.switchTo(t.Context(), nil)
		g.flush() // the store is not mounted yet
		if err := errors.Join(os.RemoveAll(string(alloc)), os.WriteFile(filepath.Join(storeDir, blob.IDKey), []byte(`"A"`), 0o600)); err != nil {
			t.Fatal(err)
		}
	})

	uploadSpool(t, state)
	store, err := blob.Open(t.Context(), url)
	if err != nil {
		t.Fatal(err)
	}
	read := 0
	for page := (ganginfo.LogPage{}); !page.Complete; {
		page, err = ranklog.Reader{Store: store}.Read(t.Context(), &record, client.LogQuery{Cursor: page.Cursor})
		if err != nil {
			t.Fatal(err)
		}
		for _, l := range page.Lines {
			if l.Text != fmt.Sprintf("gangd: %04000d", read) {
				t.Fatalf("line %d is %.60q", read, l.Text)
			}
			read++
		}
	}
	if read != lines {
		t.Errorf("read %d lines, want %d", read, lines)
	}
}

// uploadSpool uploads the spool, as the driver plugin would. It avoids the plugin's watcher, which would stop synctest's clock.
func uploadSpool(t *testing.T, state string) {
	changed := make(chan struct{}, 1)
	uploader := &spool.Uploader{StateDir: state, OutageTimeout: time.Minute, Changed: func() { mailbox.Notify(changed) }, Log: hclog.NewNullLogger()}
	go uploader.Serve(t.Context())
	for timeout := time.After(time.Minute); spool.HasPendingUploads(state); {
		select {
		case <-changed:
		case <-timeout:
			t.Fatal("the log is still in the spool")
		}
	}
}

func TestGangLog_OutlastsAKilledKeeper(t *testing.T) {
	state := t.TempDir()
	laneDir := lane.DirOf(state, "lane")
	alloc := allocdir.Dir(filepath.Join(t.TempDir(), "alloc"))
	url := "file://" + t.TempDir()
	synctest.Test(t, func(t *testing.T) {
		g := newGangLog(hclog.NewNullLogger(), alloc, laneDir)
		g.observe(t.Context(), machine.Dispatch{Run: &linkpb.Run{Gang: "a", Attempt: 1, LogPrefix: ranklog.Prefix("a", 0, 1), BlobUrl: url}})
		g.writeNotice("uploaded")
		time.Sleep(time.Second)
		g.writeNotice("deferred")
		// This takes the keeper's log files away, as the driver plugin does after a keeper has died.
		mustSucceed(t, spool.KeepAbandonedLogs(alloc, laneDir))
	})
	uploadSpool(t, state)

	store, err := blob.Open(t.Context(), url)
	mustSucceed(t, err)
	page, err := ranklog.Reader{Store: store}.Read(t.Context(), &gang.Record{ID: "a", Attempt: 1, State: gang.Running}, client.LogQuery{})
	mustSucceed(t, err)
	if len(page.Lines) != 2 || page.Lines[1].Text != "gangd: deferred" {
		t.Errorf("got lines %v, want the uploaded and the deferred one", page.Lines)
	}
}
