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
	"github.com/gangd/gangd/internal/api/download"
	"github.com/gangd/gangd/internal/api/rest"
	"github.com/gangd/gangd/internal/api/videoapi"
	"github.com/gangd/gangd/internal/auth"
	"github.com/gangd/gangd/internal/auth/connlimit"
	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/gang/ganginfo"
)

// Limits of the server.
const (
	// MaxConnections limits the connections that are served concurrently. Others wait in the kernel's queue. Each
	// client that follows a gang holds one.
	MaxConnections = 4096
	// maxPerAddress limits the connections from one address. It is high, because another agent or a proxy represents
	// many clients. maxStreams limits the streams of one token. maxSignedDownloads limits the concurrent downloads of
	// one video through signed URLs.
	maxPerAddress      = MaxConnections / 2
	maxStreams         = 1024
	maxSignedDownloads = 128

	maxHeaderBytes = 64 << 10
	headerTimeout  = 10 * time.Second
	bodyTimeout    = 30 * time.Second
	requestTimeout = 30 * time.Second
	// writeTimeout limits each write separately. A stream can then last indefinitely, but a client that stops reading
	// is disconnected.
	writeTimeout  = 30 * time.Second
	idleTimeout   = 2 * time.Minute
	shutdownGrace = 5 * time.Second
	pingInterval  = 15 * time.Second
)

// Queue is the set of operations on gangs. Server.queueFor wraps it to restrict what a caller can see and change.
type Queue interface {
	// Submit accepts all gangs or none, and returns once that is durable.
	Submit(ctx context.Context, specs []gang.Spec) ([]ganginfo.Status, error)
	Cancel(ctx context.Context, id gang.ID) (ganginfo.Status, error)
	// SaveAndStop returns once the request is durable, which may be long before the gang stops.
	SaveAndStop(ctx context.Context, id gang.ID, o gang.StopOptions, by gang.Actor) (ganginfo.Status, error)
	// Hold holds or releases a pending gang, and is idempotent.
	//
	// Reorder moves a gang before another gang of its tenant and tier. If before is empty, it moves the gang to the
	// front, or to the back if last is set.
	//
	// The errors of both wrap gang.ErrNotWaiting if the gang is not pending.
	Hold(ctx context.Context, id gang.ID, held bool, by gang.Actor) (ganginfo.Status, error)
	ForceRelease(ctx context.Context, id gang.ID, by gang.Actor) (ganginfo.Status, error)
	Reorder(ctx context.Context, id, before gang.ID, last bool) (ganginfo.Status, error)
	Explain(ctx context.Context, id gang.ID) (ganginfo.Explanation, error)
	Shares(ctx context.Context) (client.Shares, error)
	Gang(ctx context.Context, id gang.ID) (ganginfo.Status, error)
	// Gangs returns a page of the matching gangs, without their specifications. total counts all matches.
	Gangs(ctx context.Context, filter ganginfo.Selection) (gangs []ganginfo.Status, total int, err error)
	// Watch sends the current status, and then the latest status after each change. It closes the channel after a
	// terminal status, when ctx ends, or when this agent loses the leadership.
	Watch(ctx context.Context, id gang.ID) (<-chan ganginfo.Status, error)
}

// Scheduler is the API's interface to the agent. problemOf maps its errors to responses, and treats an unknown error
// as an internal one.
type Scheduler interface {
	Queue
	console.Source
	// Update changes a gang, or the unfinished elements of an array. The caller must check the tenant.
	Update(ctx context.Context, id gang.ID, update gang.Update) error
	// Owners returns the tenant of each gang. It omits unknown gangs.
	Owners(ctx context.Context, of map[gang.ID]bool) (map[gang.ID]string, error)
	// Tokens lists the stored tokens. CreateToken durably creates a token, and returns its secret, which is not
	// stored. The error of RevokeToken wraps auth.ErrNoToken if no token has the ID.
	Tokens(ctx context.Context) ([]auth.Token, error)
	CreateToken(ctx context.Context, token auth.Token) (created auth.Token, secret string, err error)
	RevokeToken(ctx context.Context, id string) error
	Nodes(ctx context.Context, only ...string) ([]client.NodeStatus, error)
	// Pools returns the capacity plan once it is durable.
	Pools(ctx context.Context) (client.Pools, error)
	// Windows lists the maintenance windows, sorted by start time. PlanWindow creates a window, or replaces the one
	// with the same name. The error of CancelWindow wraps gang.ErrNoWindow if no window has the name.
	Windows(ctx context.Context) ([]ganginfo.WindowStatus, error)
	PlanWindow(ctx context.Context, w gang.Window) error
	CancelWindow(ctx context.Context, name string) error
	// Quarantines lists the quarantined GPUs. EndQuarantine releases a GPU, given its UUID or a prefix of that. Its
	// error wraps gang.ErrNoQuarantine if no such GPU is quarantined.
	Quarantines(ctx context.Context) ([]ganginfo.QuarantineStatus, error)
	EndQuarantine(ctx context.Context, gpu string) error
	// StartQuarantine excludes a GPU from scheduling. It may be repeated.
	StartQuarantine(ctx context.Context, uuid, why string) error
	// Ready returns nil when this agent leads, or follows a known leader.
	Ready() error
	// WhyNotLeading returns the reason why this agent does not try to become the leader yet, or nil.
	WhyNotLeading() error
	// Leader returns the leader's HTTP address, or "" if that is unknown. self reports whether this agent is the leader.
	Leader() (httpAddr string, self bool)
}

// Blobs opens objects in the blob store. The error wraps fs.ErrNotExist if there is no object with the key.
type Blobs interface {
	Open(ctx context.Context, key string) (io.ReadSeekCloser, error)
}

// Registry receives the server's own metrics, and gathers all the agent's metrics.
type Registry interface {
	prometheus.Registerer
	prometheus.Gatherer
}

// Server serves an agent's HTTP API.
type Server struct {
	scheduler    Scheduler
	blobs        Blobs
	checkpoints  Checkpoints
	outputs      Outputs
	downloads    download.Store
	logs         Logs
	uploads      Uploads
	arrays       Arrays
	runs         Runs
	log          hclog.Logger
	levels       []string
	doctor       Doctor
	failingTasks func() client.FailingTasks
	videos       *videoapi.API        // nil without the video service
	webhooks     *videoapi.WebhookAPI // may be nil
	metrics      *metrics
	proxy        http.Handler
	handler      http.Handler
	routeTable   []rest.Route
	document     func() ([]byte, error) // the OpenAPI document of the route table; built on first use
	eventStreams *rest.Streams
	// headerTimeout and bodyTimeout default to the constants of the same names. Tests shorten them.
	headerTimeout, bodyTimeout time.Duration
	// gate is nil if authentication is disabled, and audit is nil without an audit log.
	gate            Gate
	audit           Auditor
	tls             TLS
	streams         *connlimit.Counter // counts open streams for each token
	signedDownloads *connlimit.Counter // counts downloads through signed URLs for each video
	// inFlight counts the tenants' requests in progress, and inFlightByToken counts them for each token.
	inFlight, inFlightByToken *connlimit.Counter
	// parseSlots limits how many bodies are parsed concurrently, because the parser needs a hundred times the size of
	// its input in memory.
	parseSlots chan struct{}

	modelRegistry registryAPI
	reports       Reports
	archive       Archive
	history       History // if nil, lists and idempotency keys cover only Consul

	refusals videoapi.Refusals

	liveLogs LiveLogs

	execs Execs
	// Port forwarding has separate limits, so that its sessions cannot block or slow down exec sessions.
	execLimits, forwardLimits *execLimits
}

// TLS configures the agent's HTTPS server, and its connections to other agents. Both fields are nil for plain HTTP.
type TLS struct {
	Server *tls.Config
	// Client is called for each connection, with the other agent's host name.
	Client func(host string) (*tls.Config, error)
}

// Options configures a Server. A field is required unless its comment says otherwise. Gate, Audit and TLS are optional too.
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
	// LiveLogs may be nil. Logs are then only as current as the blob store.
	LiveLogs LiveLogs
	// Checkpoints serves downloads of checkpoints.
	Checkpoints Checkpoints
	Outputs     Outputs
	// Downloads reads the objects of the console's downloads.
	Downloads download.Store
	// Registry takes the server's metrics, and is served under /metrics.
	Registry Registry
	Log      hclog.Logger
	Doctor   Doctor
	// Failing, if set, returns the failing background tasks for /readyz.
	Failing func() client.FailingTasks
	// Videos is nil without the video service, and Page is nil without its web page.
	Videos videoapi.Service
	// Webhooks is nil to omit their routes.
	Webhooks videoapi.Webhooks
	Page     http.Handler
	// Levels are the names of the topology levels, widest first.
	Levels []string
	// InFlight is the scheduler's limit on concurrent requests, and defaults to 1024. All tenants together may use
	// three quarters of it, and each token a quarter.
	InFlight int
	Gate     Gate
	Audit    Auditor
	TLS      TLS
}

// New returns a server.
func New(o Options) (*Server, error) {
	o.InFlight = cmp.Or(o.InFlight, 1024)
	m, err := newMetrics(o.Registry)
	if err != nil {
		return nil, fmt.Errorf("register HTTP metrics: %w", err)
	}
	s := &Server{
		scheduler:    o.Scheduler,
		blobs:        o.Blobs,
		logs:         o.Logs,
		uploads:      o.Uploads,
		arrays:       o.Arrays,
		runs:         o.Runs,
		log:          o.Log,
		levels:       o.Levels,
		doctor:       o.Doctor,
		failingTasks: o.Failing,
		metrics:      m,

		eventStreams: &rest.Streams{PingInterval: pingInterval, Closing: make(chan struct{}), Count: m.streams},

		headerTimeout: headerTimeout,
		bodyTimeout:   bodyTimeout,
		modelRegistry: registryAPI{o.Models},
		reports:       o.Reports,
		archive:       o.Archive,
		history:       o.History,
		checkpoints:   o.Checkpoints,
		outputs:       o.Outputs,
		downloads:     o.Downloads,
		liveLogs:      o.LiveLogs,
		execs:         o.Execs,
		execLimits:    newExecLimits("exec"),
		forwardLimits: newExecLimits("forward"),

		gate:            o.Gate,
		audit:           o.Audit,
		tls:             o.TLS,
		streams:         connlimit.New(maxStreams),
		signedDownloads: connlimit.New(maxSignedDownloads),
		inFlight:        connlimit.New(max(1, o.InFlight*3/4)),
		inFlightByToken: connlimit.New(max(1, o.InFlight/4)),
		parseSlots:      make(chan struct{}, runtime.GOMAXPROCS(0)),
	}
	if o.Videos != nil {
		s.videos = videoapi.New(o.Videos, s.eventStreams, o.Log)
	}
	if o.Webhooks != nil {
		s.webhooks = videoapi.NewWebhookAPI(o.Webhooks, o.Videos != nil)
	}
	s.proxy = s.newProxy()
	metricsHandler := promhttp.HandlerFor(o.Registry, promhttp.HandlerOpts{ErrorLog: o.Log.StandardLogger(nil), Timeout: requestTimeout})
	s.routeTable = s.routes(metricsHandler, o.Page)
	s.handler = s.withRequestContext(s.newRouter())
	s.document = sync.OnceValues(func() ([]byte, error) { return buildDocument(s.routeTable) })
	return s, nil
}

// Handler serves all routes.
func (s *Server) Handler() http.Handler { return s.handler }

// Serve accepts connections on l until ctx ends. It then closes all streams, and gives other requests a few seconds
// to finish. It may be called only once.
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
