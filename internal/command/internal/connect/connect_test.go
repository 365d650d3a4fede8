package connect

import (
	"net"
	"net/http"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/gangd/gangd/gangd/client"
)

func TestHint_DistinguishesASlowAgentFromAnUnreachableOne(t *testing.T) {
	silent, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer silent.Close()
	c, err := client.New(client.Config{Address: silent.Addr().String(), HTTPClient: &http.Client{Transport: &http.Transport{ResponseHeaderTimeout: time.Millisecond}}})
	if err != nil {
		t.Fatal(err)
	}
	if _, err := c.Diagnose(t.Context()); !strings.Contains(Hint(err), "did not answer in time") {
		t.Errorf("%v: %s", err, Hint(err))
	}
	unreachable := &client.ConnectionError{Err: &net.OpError{Op: "dial", Err: os.ErrDeadlineExceeded}}
	if hint := Hint(unreachable); !strings.Contains(hint, "GANGD_ADDR") {
		t.Errorf("the hint for a dial timeout does not mention GANGD_ADDR: %s", hint)
	}
}
