package api

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"runtime"
	"sync"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/promhttp"

	"github.com/gangd/gangd/gangd/client"
	"github.com/gangd/gangd/internal/api/console"
	"github.com/gangd/gangd/internal/api/rest"
	"github.com/gangd/gangd/internal/api/videoapi"
	"github.com/gangd/gangd/internal/auth"
	"github.com/gangd/gangd/internal/auth/connlimit"
	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/scheduler/cluster"
)

// Limits of the server.
const (
	// MaxConnections are served at once; others wait in the kernel's queue.
	// Each client that follows a gang holds one.
	MaxConnections = 4096
	// maxPerAddress is how many of them one address may have: another agent, or a proxy,
	// stands for many clients. maxStreams is how many gangs may be followed with one token, and
	// maxLinked how many may download a video at one time who have a link to it.
	maxPerAddress = MaxConnections / 2
	maxStreams    = 1024
	maxLinked     = 128

	maxHeaderBytes = 64 << 10
	headerTimeout  = 10 * time.Second
	bodyTimeout    = 30 * time.Second
	requestTimeout = 30 * time.Second
	// writeTimeout bounds each single write, so that a stream may last and a
	// client that reads nothing may not.
	writeTimeout  = 30 * time.Second
	idleTimeout   = 2 * time.Minute
	shutdownGrace = 5 * time.Second
	pingInterval  = 15 * time.Second
)

// Queue is what users do with gangs.
type Queue interface {
	// Submit accepts all gangs or none, and returns once that is durable.
	Submit(ctx context.Context, specs []gang.Spec) ([]gang.Status, error)
	Cancel(ctx context.Context, id gang.ID) (gang.Status, error)
	// SaveAndStop returns once the request is durable, which may be long before the gang stops.
	SaveAndStop(ctx context.Context, id gang.ID, o gang.StopOptions, by gang.Actor) (gang.Status, error)
	// Hold keeps a gang that waits from starting, or no longer does; it may be
	// repeated. Reorder moves one before another of its tenant and tier; where
	// before is empty, before or behind all of them. Errors of both wrap
	// gang.ErrNotWaiting where the gang does not wait.
	Hold(ctx context.Context, id gang.ID, held bool, by gang.Actor) (gang.Status, error)
	ForceRelease(ctx context.Context, id gang.ID, by gang.Actor) (gang.Status, error)
	Reorder(ctx context.Context, id, before gang.ID, last bool) (gang.Status, error)
	Outlook(ctx context.Context, id gang.ID) (gang.Outlook, error)
	Shares(ctx context.Context) (gang.Shares, error)
	Gang(ctx context.Context, id gang.ID) (gang.Status, error)
	// Gangs lists those that are wanted in queue order, live ones first, without
	// specifications, up to the limit. Total counts all that match.
	Gangs(ctx context.Context, want gang.Selection) (gangs []gang.Status, total int, err error)
	// Watch sends the present status, then the latest one after each change,
	// and closes the channel after a terminal one, when ctx ends, or when this
	// agent can no longer tell.
	Watch(ctx context.Context, id gang.ID) (<-chan gang.Status, error)
}

// Scheduler is what the API needs of the agent. Its errors decide the answer:
// gang.ErrNotFound, gang.ErrNoWindow, gang.ErrNoQuarantine, auth.ErrNoToken, gang.ErrNotLeading, gang.ErrOutcomeUnknown,
// gang.ErrOverloaded, gang.ErrNotNow and *gang.RefusedError are told apart, all others are the server's fault.
type Scheduler interface {
	Queue
	console.Source
	// Update changes a gang, or the unfinished elements of an array. The caller checks whose they are.
	Update(ctx context.Context, id gang.ID, update gang.Update) error
	// Owners are the tenants of those of the gangs that are known.
	Owners(ctx context.Context, of map[gang.ID]bool) (map[gang.ID]string, error)
	// Tokens lists those that stand. MakeToken makes one, durably, and returns its
	// secret, which is kept nowhere. The error of RevokeToken wraps auth.ErrNoToken where
	// there is none of that ID.
	Tokens(ctx context.Context) ([]auth.Token, error)
	MakeToken(ctx context.Context, token auth.Token) (made auth.Token, secret string, err error)
	RevokeToken(ctx context.Context, id string) error
	Nodes(ctx context.Context, only ...string) ([]cluster.NodeStatus, error)
	// Pools returns the capacity plan once it is durable.
	Pools(ctx context.Context) (gang.Pools, error)
	// Windows lists maintenance windows by their beginning. PlanWindow plans one, or
	// another than before under its name. The error of CallWindowOff wraps
	// gang.ErrNoWindow where there is none of that name.
	Windows(ctx context.Context) ([]gang.WindowStatus, error)
	PlanWindow(ctx context.Context, w gang.Window) error
	CallWindowOff(ctx context.Context, name string) error
	// Quarantines lists the GPUs that nobody is to have. EndQuarantine ends that for one,
	// which is named by its UUID or the beginning of that; its error wraps
	// gang.ErrNoQuarantine where there is none.
	Quarantines(ctx context.Context) ([]gang.QuarantineStatus, error)
	EndQuarantine(ctx context.Context, gpu string) error
	// StartQuarantine excludes a GPU from scheduling. It may be repeated.
	StartQuarantine(ctx context.Context, uuid, why string) error
	// Ready returns nil when this agent leads, or follows a known leader.
	Ready() error
	// Waiting returns why this agent declines to lead, or nil.
	Waiting() error
	// Leader returns where the leader is reached, which may be this agent itself; an
	// empty address when unknown.
	Leader() (httpAddr string, self bool)
}

// Blobs opens objects of the blob store. An error that wraps fs.ErrNotExist
// says that there is none with that key.
type Blobs interface {
	Open(ctx context.Context, key string) (io.ReadSeekCloser, error)
}

// Registry takes the server's own metrics and shows everyone's.
type Registry interface {
	prometheus.Registerer
	prometheus.Gatherer
}

// Server is the HTTP side of an agent.
type Server struct {
	scheduler    Scheduler
	blobs        Blobs
	checkpoints  Checkpoints
	outputs      Outputs
	logs         Logs
	uploads      Uploads
	arrays       Arrays
	runs         Runs
	log          hclog.Logger
	levels       []string
	doctor       Doctor
	failing      func() client.FailingTasks
	videos       *videoapi.API        // nil without the video service
	webhooks     *videoapi.WebhookAPI // may be nil
	metrics      *metrics
	proxy        http.Handler
	handler      http.Handler
	table        []rest.Route
	document     func() ([]byte, error) // describes the table; built on first use
	eventStreams *rest.Streams
	// headerTimeout and bodyTimeout are the package's, but in tests.
	headerTimeout, bodyTimeout time.Duration
	// gate is nil where everybody may do everything, audit where nobody notes it.
	gate    Gate
	audit   Auditor
	tls     TLS
	streams *connlimit.Tally // by the token
	linked  *connlimit.Tally // streams of those who have a link instead, by the video
	// asked are the requests of tenants that are under way, askedBy those of each token.
	asked, askedBy *connlimit.Tally
	// parsing bounds how many bodies are parsed at once: a parser needs a
	// hundred times the size of what it reads.
	parsing chan struct{}

	modelRegistry registryAPI
	reports       Reports
	archive       Archive
	history       History // nil limits lists and idempotency keys to Consul

	refusals videoapi.Refusals

	liveLogs LiveLogs

	execs Execs
	// Forwarding has limits of its own, so that it cannot keep exec out, or slow it down.
	execLimits, forwardLimits *execLimits
}

// TLS is how an agent serves HTTP, and how it reaches another one; both are nil where
// that is plain.
type TLS struct {
	Server *tls.Config
	// Client is called for each connection, with the other's host.
	Client func(host string) (*tls.Config, error)
}

// Options are what a server is made of; all are needed but those of which it is said, and the last three.
type Options struct {
	Scheduler Scheduler
	Blobs     Blobs
	Logs      Logs
	Uploads   Uploads
	Arrays    Arrays
	Runs      Runs
	Models    ModelRegistry
	Reports   Reports
	Archive   Archive
	History   History
	Execs     Execs
	// LiveLogs is nil to read only what the store has already.
	LiveLogs LiveLogs
	// Checkpoints serves downloads of checkpoints.
	Checkpoints Checkpoints
	Outputs     Outputs
	// Registry takes the server's metrics, and is served under /metrics.
	Registry Registry
	Log      hclog.Logger
	Doctor   Doctor
	// Failing, if set, returns the failing background tasks for /readyz.
	Failing func() client.FailingTasks
	// Videos is nil where there is no video service, and Page nil without its page.
	Videos videoapi.Service
	// Webhooks is nil to omit their routes.
	Webhooks videoapi.Webhooks
	Page     http.Handler
	// Levels are the names of a node's domains, widest first.
	Levels []string
	// InFlight is how many requests the scheduler has wait for an answer at one time; 0 means 1024.
	// Tenants may have three quarters of that, and one of them a quarter.
	InFlight int
	Gate     Gate
	Audit    Auditor
	TLS      TLS
}

// New makes a server.
func New(o Options) (*Server, error) {
	o.InFlight = cmp.Or(o.InFlight, 1024)
	m, err := newMetrics(o.Registry)
	if err != nil {
		return nil, fmt.Errorf("register HTTP metrics: %w", err)
	}
	s := &Server{
		scheduler: o.Scheduler,
		blobs:     o.Blobs,
		logs:      o.Logs,
		uploads:   o.Uploads,
		arrays:    o.Arrays,
		runs:      o.Runs,
		log:       o.Log,
		levels:    o.Levels,
		doctor:    o.Doctor,
		failing:   o.Failing,
		metrics:   m,

		eventStreams: &rest.Streams{Ping: pingInterval, Closing: make(chan struct{}), Count: m.streams},

		headerTimeout: headerTimeout,
		bodyTimeout:   bodyTimeout,
		modelRegistry: registryAPI{o.Models},
		reports:       o.Reports,
		archive:       o.Archive,
		history:       o.History,
		checkpoints:   o.Checkpoints,
		outputs:       o.Outputs,
		liveLogs:      o.LiveLogs,
		execs:         o.Execs,
		execLimits:    newExecLimits("exec"),
		forwardLimits: newExecLimits("forward"),

		gate:    o.Gate,
		audit:   o.Audit,
		tls:     o.TLS,
		streams: connlimit.New(maxStreams),
		linked:  connlimit.New(maxLinked),
		asked:   connlimit.New(max(1, o.InFlight*3/4)),
		askedBy: connlimit.New(max(1, o.InFlight/4)),
		parsing: make(chan struct{}, runtime.GOMAXPROCS(0)),
	}
	if o.Videos != nil {
		s.videos = videoapi.New(o.Videos, s.eventStreams, o.Log)
	}
	if o.Webhooks != nil {
		s.webhooks = videoapi.NewWebhookAPI(o.Webhooks, o.Videos != nil)
	}
	s.proxy = s.newProxy()
	exposition := promhttp.HandlerFor(o.Registry, promhttp.HandlerOpts{ErrorLog: o.Log.StandardLogger(nil), Timeout: requestTimeout})
	s.table = s.routes(exposition, o.Page)
	s.handler = s.outermost(s.router())
	s.document = sync.OnceValues(func() ([]byte, error) { return document(s.table) })
	return s, nil
}

// Handler serves all routes.
func (s *Server) Handler() http.Handler { return s.handler }

// Serve answers on l until ctx ends, then lets requests in progress finish
// for a few seconds, and ends streams at once. A server serves once.
func (s *Server) Serve(ctx context.Context, l net.Listener) error {
	server := &http.Server{
		Handler:           s.handler,
		BaseContext:       func(net.Listener) context.Context { return context.WithoutCancel(ctx) },
		ReadHeaderTimeout: s.headerTimeout,
		IdleTimeout:       idleTimeout,
		MaxHeaderBytes:    maxHeaderBytes,
		ErrorLog:          s.log.StandardLogger(&hclog.StandardLoggerOptions{ForceLevel: hclog.Debug}),
	}
	failed := make(chan error, 1)
	l = connlimit.Listen(l, MaxConnections, maxPerAddress)
	if s.tls.Server != nil {
		l = tls.NewListener(l, s.tls.Server)
	}
	go func() { failed <- server.Serve(l) }()
	select {
	case err := <-failed:
		return fmt.Errorf("serve HTTP on %s: %w", l.Addr(), err)
	case <-ctx.Done():
	}
	close(s.eventStreams.Closing)
	grace, cancel := context.WithTimeout(context.WithoutCancel(ctx), shutdownGrace)
	defer cancel()
	if err := server.Shutdown(grace); errors.Is(err, context.DeadlineExceeded) {
		s.log.Warn("shutdown grace period expired with requests in flight", "grace", shutdownGrace)
		return server.Close()
	} else if err != nil {
		return fmt.Errorf("shut down HTTP on %s: %w", l.Addr(), err)
	}
	return nil
}
