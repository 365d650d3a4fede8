package agent

import (
	"bytes"
	"context"
	"errors"
	"flag"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"os/signal"
	"runtime"
	"runtime/debug"
	"runtime/pprof"
	"syscall"
	"testing"

	"github.com/hashicorp/go-hclog"

	"github.com/gangd/gangd/internal/config"
)

// TestAgentOfALoadRun is not a test. It is the entry point of the agent process that the load tests start.
func TestAgentOfALoadRun(t *testing.T) {
	path := os.Getenv("GANGD_LOAD_CONFIG")
	nomad := os.Getenv("GANGD_LOAD_NOMAD")
	if path == "" {
		t.Skip("TestLoad runs it")
	}
	cfg, err := config.LoadAgent(path)
	if err != nil {
		t.Fatal(err)
	}
	log := hclog.New(&hclog.LoggerOptions{Name: "gangd", Level: hclog.Info, Output: os.Stdout})
	ctx, stop := signal.NotifyContext(t.Context(), syscall.SIGTERM)
	defer stop()
	go writeProfileOnSignal(log)
	if nomad == "" {
		err = Serve(ctx, cfg, Options{}, log)
	} else {
		avoidDefaultNomad(t, cfg)
		client, openErr := openNomad(cfg, log)
		if openErr != nil {
			t.Fatal(openErr)
		}
		err = serveWith(ctx, cfg, client, simClusterClient{nomad}, Options{}, log)
	}
	if !errors.Is(err, context.Canceled) {
		t.Error(err)
	}
}

// avoidDefaultNomad keeps an agent whose lanes are simulated from contacting a Nomad agent of the host.
func avoidDefaultNomad(t *testing.T, cfg *config.Agent) {
	if cfg.Nomad.Address != "http://127.0.0.1:4646" {
		return
	}
	unavailable := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		w.WriteHeader(http.StatusServiceUnavailable)
	}))
	t.Cleanup(unavailable.Close)
	cfg.Nomad.Address = unavailable.URL
}

const profileWritten = "profiles written"

// writeProfileOnSignal writes the profiles of an agent that is about to be killed, while its nodes are connected.
func writeProfileOnSignal(log hclog.Logger) {
	signals := make(chan os.Signal, 1)
	signal.Notify(signals, syscall.SIGUSR1)
	<-signals
	pprof.StopCPUProfile()
	runtime.GC() // the heap profile describes the last collection
	var heap bytes.Buffer
	err := pprof.WriteHeapProfile(&heap)
	if err == nil {
		err = os.WriteFile(flag.Lookup("test.memprofile").Value.String(), heap.Bytes(), 0o600)
	}
	var memory runtime.MemStats
	runtime.ReadMemStats(&memory)
	log.Info(profileWritten, "goroutines", runtime.NumGoroutine(), "stacks_mib", memory.StackInuse>>20, "heap_mib", memory.HeapAlloc>>20, "error", err)
}

// TestClusterOfALoadRun is not a test. It is the entry point of the process that simulates the nodes and Nomad.
func TestClusterOfALoadRun(t *testing.T) {
	listen := os.Getenv("GANGD_LOAD_CLUSTER")
	link := os.Getenv("GANGD_LOAD_LINK")
	if listen == "" {
		t.Skip("TestLoad runs it")
	}
	runtime.GOMAXPROCS(1) // extra threads would spin looking for work
	// This process sends nothing during a garbage collection, so the agent would consider all nodes silent.
	debug.SetGCPercent(-1)
	debug.SetMemoryLimit(4 << 30)
	ctx, stop := signal.NotifyContext(t.Context(), syscall.SIGTERM)
	defer stop()
	l, err := net.Listen("tcp", listen)
	if err != nil {
		t.Fatal(err)
	}
	server := http.Server{Handler: startSimCluster(ctx, *loadNodes, videoWork{}, link)}
	context.AfterFunc(ctx, func() { _ = server.Close() })
	if err := server.Serve(l); !errors.Is(err, http.ErrServerClosed) {
		t.Error(err)
	}
}
