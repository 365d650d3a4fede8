package client

import (
	"bytes"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"strings"
	"syscall"
	"testing"
	"testing/iotest"
	"testing/synctest"
	"time"
)

var errRefused = &net.OpError{Op: "dial", Err: syscall.ECONNREFUSED}

// restartingAgent serves content. It drops each download after four bytes. After each request, it refuses connections
// for downtime.
type restartingAgent struct {
	content   string
	downtime  time.Duration
	downUntil time.Time
}

func (a *restartingAgent) RoundTrip(r *http.Request) (*http.Response, error) {
	if time.Now().Before(a.downUntil) {
		return nil, errRefused
	}
	a.downUntil = time.Now().Add(a.downtime)
	if strings.HasSuffix(r.URL.Path, "/uploads") || r.Method == http.MethodPost {
		return okResponse(strings.NewReader("{}")), nil
	}
	recorded := httptest.NewRecorder()
	recorded.Header().Set("ETag", fmt.Sprintf(`"%x"`, sha256.Sum256([]byte(a.content))))
	http.ServeContent(recorded, r, "", time.Time{}, strings.NewReader(a.content))
	resp := recorded.Result()
	resp.Body = io.NopCloser(io.MultiReader(io.LimitReader(resp.Body, 4), iotest.ErrReader(io.ErrUnexpectedEOF)))
	return resp, nil
}

func (a *restartingAgent) client(t *testing.T) *Client {
	c, err := New(Config{HTTPClient: &http.Client{Transport: a}})
	if err != nil {
		t.Fatal(err)
	}
	return c
}

func TestDownloads_ContinueAfterEachRestart(t *testing.T) {
	const content = "0123456789ab"
	artifact := Artifact{SHA256: fmt.Sprintf("%x", sha256.Sum256([]byte(content))), Bytes: int64(len(content))}
	for name, download := range map[string]func(context.Context, *Client, io.Writer) error{
		"artifact": func(ctx context.Context, c *Client, w io.Writer) error {
			return c.DownloadArtifact(ctx, Gang{ID: "a", Artifact: &artifact}, w)
		},
		"video": func(ctx context.Context, c *Client, w io.Writer) error {
			return c.DownloadVideo(ctx, "a", VariantVideo, w)
		},
	} {
		synctest.Test(t, func(t *testing.T) {
			agent := restartingAgent{content: content, downtime: 50 * time.Second}
			var got bytes.Buffer
			if err := download(t.Context(), agent.client(t), &got); err != nil || got.String() != content {
				t.Errorf("%s: the download returned %q, %v, want the whole content", name, &got, err)
			}

			agent = restartingAgent{content: content, downtime: time.Hour}
			began := time.Now()
			if err := download(t.Context(), agent.client(t), io.Discard); !errors.Is(err, errRefused) || time.Since(began) > time.Minute {
				t.Errorf("%s without an agent: the download returned %v after %s, want a refused connection within a minute", name, err, time.Since(began))
			}

			agent = restartingAgent{content: content}
			var unwritable *os.File
			began = time.Now()
			if err := download(t.Context(), agent.client(t), unwritable); !errors.Is(err, os.ErrInvalid) || time.Since(began) > 0 {
				t.Errorf("%s to an unwritable file: the download returned %v after %s, want the write error immediately", name, err, time.Since(began))
			}
		})
	}
}

func TestUploadAndSubmit_SurviveARestart(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		agent := restartingAgent{downtime: 50 * time.Second}
		c := agent.client(t)
		_, listErr := c.Uploads(t.Context())
		_, uploadErr := c.Upload(t.Context(), []byte("project"))
		_, submitErr := c.SubmitFile(t.Context(), nil)
		if err := errors.Join(listErr, uploadErr, submitErr); err != nil {
			t.Error(err)
		}
	})
}

func TestUpload_FailsImmediatelyIfTheAddressHasNeverAnswered(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		began := time.Now()
		agent := restartingAgent{downUntil: began.Add(time.Hour)}
		if _, err := agent.client(t).Upload(t.Context(), nil); !errors.Is(err, errRefused) || time.Since(began) > 0 {
			t.Errorf("Upload returned %v after %s, want a refused connection immediately", err, time.Since(began))
		}
	})
}
