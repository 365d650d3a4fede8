package blob

import (
	"net"
	"net/http"
	"net/http/httptest"
	"sync"
	"testing"
	"time"

	"github.com/gangd/gangd/internal/store/blob/blobtest"
)

func TestStore_CloseDisconnectsFromS3(t *testing.T) {
	var open sync.WaitGroup
	server := httptest.NewUnstartedServer(blobtest.NewS3(t))
	server.Config.ConnState = func(_ net.Conn, state http.ConnState) {
		switch state {
		case http.StateNew:
			open.Add(1)
		case http.StateClosed:
			open.Done()
		}
	}
	server.Start()
	defer server.Close()
	s, err := Open(t.Context(), "s3://"+blobtest.Bucket+"?region=us-east-1&use_path_style=true&endpoint="+server.URL)
	if err != nil {
		t.Fatal(err)
	}
	if err := s.Publish(t.Context(), "key", "value"); err != nil {
		t.Fatal(err)
	}
	if err := s.Close(); err != nil {
		t.Fatal(err)
	}
	closed := make(chan struct{})
	go func() {
		open.Wait()
		close(closed)
	}()
	select {
	case <-closed:
	case <-time.After(30 * time.Second): // the SDK's idle timeout is 90 s
		t.Error("a connection is still open 30 s after Close")
	}
}
