package command

import (
	"bytes"
	"cmp"
	"context"
	"net"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/prometheus/client_golang/prometheus"

	"github.com/gangd/gangd/internal/api"
	"github.com/gangd/gangd/internal/auth"
	"github.com/gangd/gangd/internal/auth/audit"
	"github.com/gangd/gangd/internal/auth/tlsconfig"
	"github.com/gangd/gangd/internal/auth/tlsconfig/tlstest"
	"github.com/gangd/gangd/internal/auth/tokens"
	"github.com/gangd/gangd/internal/command/internal/commandtest"
	"github.com/gangd/gangd/internal/command/internal/terminal"
)

// A command reaches an agent over TLS, with its token in a file; the agent forwards to the
// leader over TLS, with that token.
func TestConnect_OverTLSThroughAFollower(t *testing.T) {
	ca := tlstest.New(t)
	cert, key := ca.Issue("gangd")
	dir := t.TempDir()
	write := func(name, text string) string {
		path := filepath.Join(dir, name)
		if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
		return path
	}
	operator, other := strings.Repeat("op", 20), strings.Repeat("ot", 20)
	serveOver := func(sched api.Scheduler) string {
		log := hclog.NewNullLogger()
		gate, err := tokens.New(write("operator", operator), log)
		if err != nil {
			t.Fatal(err)
		}
		gate.Set([]auth.Record{})
		opts := api.Options{Scheduler: sched, Registry: prometheus.NewRegistry(), Log: log, Gate: gate, Audit: audit.ToLog(log)}
		files := tlsconfig.Files{Cert: cert, Key: key, CA: ca.File, ServerName: "gangd"}
		opts.TLS.Client = files.Client
		opts.TLS.Server, err = files.Server("http/1.1", "", log)
		if err != nil {
			t.Fatal(err)
		}
		s, err := api.New(opts)
		if err != nil {
			t.Fatal(err)
		}
		l, err := net.Listen("tcp", "127.0.0.1:0")
		if err != nil {
			t.Fatal(err)
		}
		ctx, stop := context.WithCancel(context.Background())
		ended := make(chan error, 1)
		go func() { ended <- s.Serve(ctx, l) }()
		t.Cleanup(func() {
			stop()
			if err := <-ended; err != nil {
				t.Error(err)
			}
		})
		return l.Addr().String()
	}
	leader := serveOver(&fakeScheduler{gangs: testGangs()})
	follower := "https://" + serveOver(followerOf{&fakeScheduler{}, leader})
	for name, c := range map[string]struct {
		env  map[string]string
		want string
	}{
		"valid token and CA":              {map[string]string{"GANGD_TOKEN_FILE": write("own", operator), "GANGD_CACERT": ca.File}, "sea-k3v9qd2m"},
		"without a CA":                    {map[string]string{"GANGD_TOKEN": operator}, "GANGD_CACERT"},
		"without TLS":                     {map[string]string{"GANGD_ADDR": strings.Replace(follower, "https", "http", 1)}, "https://"},
		"wrong server name":               {map[string]string{"GANGD_TOKEN": operator, "GANGD_CACERT": ca.File, "GANGD_TLS_SERVER_NAME": "consul"}, "certificate"},
		"without token":                   {map[string]string{"GANGD_CACERT": ca.File}, "GANGD_TOKEN"},
		"unknown token":                   {map[string]string{"GANGD_TOKEN": other, "GANGD_CACERT": ca.File}, "not valid"},
		"token file that others can read": {map[string]string{"GANGD_TOKEN_FILE": "testdata/agent.hcl"}, "chmod 600"},
	} {
		var out bytes.Buffer
		term := &terminal.Terminal{Out: &out, Err: &out, Width: func() int { return 0 }, Now: func() time.Time { return commandtest.Now },
			Getenv: func(name string) string {
				if name == "GANGD_ADDR" {
					return cmp.Or(c.env[name], follower)
				}
				return c.env[name]
			}}
		execute(t.Context(), term, []string{"status"})
		if text := out.String(); !strings.Contains(text, c.want) || strings.Contains(text, operator) || strings.Contains(text, other) {
			t.Errorf("%s: the command printed %q, want %q and no token", name, text, c.want)
		}
	}
}

// followerOf is the scheduler of a follower, whose agent forwards requests to leader.
type followerOf struct {
	api.Scheduler
	leader string
}

func (f followerOf) Leader() (string, bool) { return f.leader, false }
