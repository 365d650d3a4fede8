package client

import (
	"bytes"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

// stallingAgent drops every second connection. On the others, it sends burst bytes of content and then stalls.
type stallingAgent struct {
	content         string
	requests, burst int
	ignoresRange    bool
}

func (a *stallingAgent) RoundTrip(r *http.Request) (*http.Response, error) {
	a.requests++
	if a.requests%2 == 1 {
		return nil, io.ErrUnexpectedEOF
	}
	if a.ignoresRange {
		r.Header.Del("Range")
	}
	recorded := httptest.NewRecorder()
	http.ServeContent(recorded, r, "", time.Time{}, strings.NewReader(a.content))
	silent, w := io.Pipe()
	context.AfterFunc(r.Context(), func() { w.CloseWithError(r.Context().Err()) })
	resp := recorded.Result()
	resp.Body = io.NopCloser(io.MultiReader(io.LimitReader(resp.Body, int64(a.burst)), silent))
	return resp, nil
}

func TestDownloadCheckpointFile_ResumesAPartialCopy(t *testing.T) {
	const content = "0123456789"
	f := CheckpointFile{SHA256: fmt.Sprintf("%x", sha256.Sum256([]byte(content))), Bytes: int64(len(content))}
	for name, c := range map[string]struct {
		agent stallingAgent
		have  string
		want  error
	}{
		"after stalls":      {stallingAgent{burst: 2}, "012", nil},
		"without ranges":    {stallingAgent{burst: 10, ignoresRange: true}, "012", nil},
		"corrupt beginning": {stallingAgent{burst: 10}, "xxx", ErrChecksum},
		"no progress":       {stallingAgent{}, "", errDownloadIdle},
	} {
		synctest.Test(t, func(t *testing.T) {
			c.agent.content = content
			api, err := New(Config{HTTPClient: &http.Client{Transport: &c.agent}})
			if err != nil {
				t.Fatal(err)
			}
			local := bytes.NewBufferString(c.have)
			err = api.DownloadCheckpointFile(t.Context(), "sea", f, local)
			if !errors.Is(err, c.want) || err == nil && c.have+local.String() != content {
				t.Errorf("%s: the download appended %q to %q and returned %v, want error %v", name, local, c.have, err, c.want)
			}
		})
	}
}
