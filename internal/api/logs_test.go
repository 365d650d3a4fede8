package api

import (
	"context"
	"io"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"testing"

	"github.com/gangd/gangd/gangd/client"
	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/store/blob"
	"github.com/gangd/gangd/internal/store/ranklog"
	"github.com/gangd/gangd/internal/store/upload"
)

func tempStores(t testing.TB) (Logs, Uploads) {
	store, err := blob.Open(t.Context(), "file://"+t.TempDir())
	if err != nil {
		t.Fatal(err)
	}
	return ranklog.Reader{Store: store}, upload.Store{Blobs: store, DailyBytes: 3 << 20}
}

func TestLogRoutes_ServeLinesAndFailures(t *testing.T) {
	a := newSecuredAgent(t)
	c := a.client(t, a.acme)
	ctx := t.Context()
	if _, err := c.Failure(ctx, string(ourGang), 0); client.ErrorCode(err) != client.CodeNoFailure {
		t.Errorf("Failure of a queued gang = %v, want no_failure", err)
	}
	a.gangs[0].State = gang.Failed
	a.gangs[0].Attempt = 1
	a.gangs[0].Attempts = []gang.Attempt{{N: 1}}
	w := ranklog.NewWriter(ranklog.Prefix(ourGang, 0, 1), 0)
	w.Event(0, gang.LogStdout, "step 1")
	w.Event(1, gang.LogStderr, "panic: \xff")
	w.Event(1, gang.LogFailed, "exit 2")
	w.Close()
	if err := w.Run(ctx, a.server.logs.(ranklog.Reader).Store); err != nil {
		t.Fatal(err)
	}
	var got []string
	for line, err := range c.Logs(ctx, string(ourGang), client.LogQuery{Rank: new(1)}, true) {
		if err != nil {
			t.Fatal(err)
		}
		got = append(got, line.Kind+" "+line.Text)
	}
	if want := []string{"stderr panic: \ufffd", "failed exit 2"}; !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
	if f, err := c.Failure(ctx, string(ourGang), 0); err != nil || f.Rank != 1 || f.Attempt != 1 || len(f.Traceback) != 1 {
		t.Errorf("Failure = %+v, %v; want rank 1 of attempt 1, with a traceback", f, err)
	}
	for path, want := range map[string]int{
		"logs": 200, "logs?rank=7&attempt=1": 200, "logs?tail=0": 200, "failure": 200,
		"logs?tail=-1": 400, "logs?tail=100001": 400,
		"logs?rank=8": 400, "logs?rank=x": 400, "logs?attempt=2": 400, "logs?cursor=x": 400, "failure?rank=0": 400,
	} {
		if status, body := a.call(t, a.acme, "GET", "/v1/gangs/"+string(ourGang)+"/"+path, ""); status != want {
			t.Errorf("%s: got %d %s, want %d", path, status, body, want)
		}
	}
}

// followedMembers records the members whose logs are followed.
type followedMembers []int

func (f *followedMembers) Follow(_ context.Context, members []client.MemberStatus) {
	for _, m := range members {
		*f = append(*f, m.Member)
	}
}

func TestLogs_ReadRefreshesSelectedMembers(t *testing.T) {
	a := newSecuredAgent(t)
	a.gangs[0].State = gang.Running
	a.gangs[0].Attempt = 2
	a.gangs[0].Lanes = []client.MemberStatus{{Member: 0, GPUs: []int{0, 1, 2, 3}}, {Member: 1, GPUs: []int{0, 1, 2, 3}}}
	for query, want := range map[string][]int{"": {0, 1}, "attempt=2": {0, 1}, "rank=3": {0}, "rank=4": {1}, "attempt=1": nil} {
		var followed followedMembers
		a.server.liveLogs = &followed
		status, body := a.call(t, a.acme, "GET", "/v1/gangs/"+string(ourGang)+"/logs?"+query, "")
		if status != http.StatusOK || !slices.Equal(followed, want) {
			t.Errorf("%q: got %d %s and followed %v, want %v", query, status, body, followed, want)
		}
	}
	a.gangs[0].Spec = &gang.Spec{Overrides: &gang.Overrides{Processes: "node"}}
	if got := membersOfRank(a.gangs[0], new(1)); len(got) != 1 || got[0].Member != 1 {
		t.Errorf("with one process for each node, rank 1 is on %+v, want member 1", got)
	}
}

func TestUploads_BelongToTheirTenant(t *testing.T) {
	a := newSecuredAgent(t)
	acme := a.client(t, a.acme)
	ctx := t.Context()
	file, err := acme.Upload(ctx, make([]byte, 2<<20))
	if err != nil || file.Bytes != 2<<20 {
		t.Fatalf("upload: %+v, %v", file, err)
	}
	request := client.GangRequest{Name: "sea", Template: "t", GPUs: 1, Files: map[string]string{"a": file.ID}}
	if _, err := a.client(t, a.other).Submit(ctx, request); client.ErrorCode(err) != client.CodeRefused {
		t.Errorf("another tenant's submission with the upload = %v, want a refusal", err)
	}
	if _, err := acme.Submit(ctx, request); err != nil {
		t.Error(err)
	}
	request.Files = nil
	request.Project = []string{file.ID}
	for token, owner := range map[string]bool{a.acme: true, a.other: false} {
		if list, err := a.client(t, token).Uploads(ctx); err != nil || slices.Contains(list.Uploads, file) != owner {
			t.Errorf("owner %t: listed %v, %v; want the upload listed only for its owner", owner, list, err)
		}
		if _, err := a.client(t, token).Submit(ctx, request); (err == nil) != owner {
			t.Errorf("owner %t: submitting the upload as a project = %v, want success only for its owner", owner, err)
		}
	}
	if _, err := acme.Upload(ctx, make([]byte, 3<<20)); client.ErrorCode(err) != client.CodeUploadQuota {
		t.Errorf("Upload over the quota = %v, want a quota error", err)
	}
}

func TestUploads_RefuseOversizedBodyOfUnknownLength(t *testing.T) {
	a := newSecuredAgent(t)
	response := httptest.NewRecorder()
	r := httptest.NewRequestWithContext(t.Context(), "POST", uploadsPath, io.MultiReader(strings.NewReader(strings.Repeat("x", gang.MaxFileBytes+1))))
	r.Header.Set("Authorization", "Bearer "+a.acme)
	a.server.Handler().ServeHTTP(response, r)
	if response.Code != http.StatusRequestEntityTooLarge {
		t.Errorf("got %d %s, want 413", response.Code, response.Body)
	}
}
