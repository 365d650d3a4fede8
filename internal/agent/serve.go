package agent

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"maps"
	"net"
	"os"
	"sync"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/prometheus/client_golang/prometheus"
	"golang.org/x/sync/errgroup"

	"github.com/gangd/gangd/internal/agent/linkadapter"
	"github.com/gangd/gangd/internal/api"
	"github.com/gangd/gangd/internal/check"
	"github.com/gangd/gangd/internal/config"
	"github.com/gangd/gangd/internal/coordinator"
	"github.com/gangd/gangd/internal/coordinator/leader"
	"github.com/gangd/gangd/internal/coordinator/msg"
	"github.com/gangd/gangd/internal/coordinator/recovery"
	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/node/link"
	"github.com/gangd/gangd/internal/nomad"
	"github.com/gangd/gangd/internal/scheduler"
	"github.com/gangd/gangd/internal/scheduler/replay"
	"github.com/gangd/gangd/internal/store/archive"
	"github.com/gangd/gangd/internal/store/blob"
	"github.com/gangd/gangd/internal/store/checkpoint"
	"github.com/gangd/gangd/internal/store/consul"
	"github.com/gangd/gangd/internal/store/delivery"
	"github.com/gangd/gangd/internal/store/lifetime"
	"github.com/gangd/gangd/internal/store/pieces"
	"github.com/gangd/gangd/internal/store/ranklog"
	"github.com/gangd/gangd/internal/ui"
	"github.com/gangd/gangd/internal/video/service"
)

// maxFinished is the number of ended gangs that stay in Consul. Older ones are archived.
const maxFinished = 1000

// Options are the agent's settings that do not come from its configuration files.
type Options struct {
	Version string
	// Recorder, if set, records the scheduler's events and decisions. The caller closes it.
	Recorder *replay.Writer
	// Reload delivers signals. On each one, the agent reloads its configuration with LoadConfig.
	Reload     <-chan os.Signal
	LoadConfig ConfigLoader
}

// Serve runs the agent until ctx ends: the coordinator's loop, the link for
// the nodes, and HTTP for users.
func Serve(ctx context.Context, cfg *config.Agent, opts Options, log hclog.Logger) error {
	client, err := openNomad(cfg, log.Named("nomad"))
	if err != nil {
		return err
	}
	return serveWith(ctx, cfg, client, &nomadPort{client: client, topology: cfg.Topology, pool: cfg.Nomad.NodePool, log: log.Named("nomad")}, opts, log)
}

// serveWith is like Serve, but opens lanes through the given adapter, so that tests can replace Nomad.
func serveWith(ctx context.Context, cfg *config.Agent, client *nomad.Client, lanes leader.Nomad, opts Options, log hclog.Logger) error {
	a, err := newAgent(ctx, cfg, client, lanes, opts.Recorder, log)
	if err != nil {
		return err
	}
	go tuneGC(ctx, a.loop.Submissions)
	a.version = opts.Version
	defer a.blobs.Close()
	defer a.guards.audit.Close()
	httpListener, err := net.Listen("tcp", cfg.HTTP.Address)
	if err != nil {
		return fmt.Errorf("listen for HTTP: %w: change http.address, or stop the process that uses it", err)
	}
	linkListener, err := net.Listen("tcp", cfg.Link.Address)
	if err != nil {
		return fmt.Errorf("listen for the link: %w: change link.address, or stop the process that uses it", err)
	}
	for _, tier := range scheduler.MayStarve(cfg.Rules.Tiers) {
		log.Info("a tier can starve under sustained demand from higher tiers; set min_share to prevent this", "tier", tier)
	}
	log.Info("serving", "name", cfg.Name, "http", cfg.HTTP.Address, "link", cfg.Link.Address, "version", opts.Version)

	defer a.deregister(ctx, log)
	group, ctx := errgroup.WithContext(ctx)
	group.Go(func() error {
		if err := a.storeID.establish(ctx); err != nil { // this comes first, because orders to nodes and the agent's status include the ID
			return err
		}
		go a.storeID.watch(ctx)
		go a.monitorStore(ctx, log)
		go a.handOverInOutages(ctx)
		group.Go(func() error { return a.publishConfigStatus(ctx, log) })
		return a.loop.Run(ctx)
	})
	group.Go(func() error { return a.http.Serve(a.storeMonitor.FailFast(ctx), httpListener) })
	group.Go(func() error { return a.followLeader(ctx) })
	group.Go(func() error { return a.runLeftoverSweep(ctx, log.Named("nomad")) })
	group.Go(func() error { return a.runHealthChecks(ctx, log.Named("health_check")) })
	group.Go(func() error { return a.reloader.run(ctx, opts.Reload, opts.LoadConfig) })
	// The link stops last, so that this agent can redirect the nodes to the next leader.
	linkCtx, endLink := context.WithCancel(context.WithoutCancel(ctx))
	group.Go(func() error { return a.link.Serve(linkCtx, linkListener) })
	group.Go(func() error {
		defer endLink()
		<-ctx.Done()
		a.awaitSuccessor(linkCtx)
		return ctx.Err()
	})
	if a.guards.gate != nil {
		group.Go(func() error { return a.guards.gate.Run(ctx) })
		group.Go(func() error { return a.followTokens(ctx, log.Named("auth")) })
	}
	return group.Wait()
}

// deregister removes the agent from Consul's catalog at shutdown.
func (a *agent) deregister(ctx context.Context, log hclog.Logger) {
	if err := a.store.Deregister(context.WithoutCancel(ctx)); err != nil {
		log.Warn("failed to deregister the agent from Consul", "error", err)
	}
}

// agent holds the components of a running daemon, and its view of who the leader is. The link always announces that
// view, which mu guards.
type agent struct {
	version string
	cfg     *config.Agent
	guards  *guards
	nomad   *nomad.Client
	store   *consul.Store
	blobs   *blob.Store
	storeID *storeID
	loop    *leader.Loop
	link    *link.Server
	http    *api.Server
	models  rolloutSource
	videos  *videoService // nil if the configuration has no videos block
	// webhooks is shared with videos, if the video service is enabled.
	webhooks webhookService
	// reloader holds the current settings, whereas cfg keeps the settings from startup.
	reloader    *reloader
	credentials *credentialWatch

	storeMonitor   *blob.Monitor
	outagesChanged chan struct{} // signalled when an outage begins or ends

	mu      sync.Mutex
	leader  consul.Leadership // the leader according to Consul
	leading bool              // whether the loop is leading, in the term below
	term    gang.Sealed
}

func openConsul(cfg *config.Agent, log hclog.Logger) (*consul.Store, error) {
	return consul.Open(consul.Config{
		Address: cfg.Consul.Address, Token: cfg.Consul.Token, Prefix: cfg.Consul.Prefix + "/", Log: log,
		Identity: consul.Identity{Name: cfg.Name, HTTPAddr: cfg.HTTP.Advertise, LinkAddr: cfg.Link.Advertise},
	})
}

func openNomad(cfg *config.Agent, log hclog.Logger) (*nomad.Client, error) {
	return nomad.Open(nomad.Config{Address: cfg.Nomad.Address, Namespace: cfg.Nomad.Namespace, Token: cfg.Nomad.Token, NodePool: cfg.Nomad.NodePool, AgentURL: cfg.PublicURL(), Log: log})
}

func newAgent(ctx context.Context, cfg *config.Agent, client *nomad.Client, lanes leader.Nomad, recorder *replay.Writer, log hclog.Logger) (*agent, error) {
	a := &agent{cfg: cfg, nomad: client}
	var err error
	a.store, err = openConsul(cfg, log.Named("consul"))
	if err != nil {
		return nil, err
	}
	a.reloader, err = newReloader(cfg, a.store, a.applyConfig, log)
	if err != nil {
		return nil, err
	}
	a.guards, err = newGuards(cfg, log)
	if err != nil {
		return nil, err
	}
	a.guards.useNomadLogin(a.reloader, a.nomad)
	a.credentials = newCredentialWatch(cfg, a.store, a.nomad)
	a.storeID = newStoreID(cfg.Blob.URL, a.store, log)
	a.blobs, err = blob.OpenBound(ctx, cfg.Blob.URL, a.storeID.get)
	if err != nil {
		return nil, err
	}
	a.storeMonitor = blob.NewMonitor(a.blobs)
	a.outagesChanged = make(chan struct{}, 1)
	a.guards.link.Owns = func(ctx context.Context, node string, lane gang.LaneID, uuids []string) error {
		return a.loop.CheckOwnership(ctx, node, lane, uuids)
	}
	a.guards.link.Foreign = func(ctx context.Context, lane gang.LaneID) bool { return a.loop.ForeignLane(ctx, lane) }
	handles := a.newHandleService(log.Named("handles"))
	a.guards.link.Namespace = cfg.Nomad.Namespace
	a.guards.link.Handle = answerHandles(handles)
	a.link = link.NewServer(log.Named("link"), a.observe, a.guards.link)
	loop := a.loopConfig(lanes, log.Named("coordinator"))
	registry := prometheus.NewRegistry()
	if recorder != nil { // a nil *Writer in an interface is not nil
		loop.Recorder = recorder
		registry.MustRegister(recordingLossCounter(recorder.Lost))
	}
	// These services are created below, because they depend on the loop. The closures run only after that.
	loop.WhileLeading = func(ctx context.Context, term leader.Term) { a.webhooks.Lead(ctx, term) }
	loop.Subscribers = func(ctx context.Context) ([]string, error) { return a.webhooks.Subscribers(ctx) }
	if cfg.Videos != nil {
		loop.Changed = func(id gang.ID) { a.videos.GangChanged(id) }
	}
	models := a.addModelRegistry(&loop, log.Named("registry"))
	a.addIndexers(&loop, log.Named("archive"))
	runs := a.addLifetimes(&loop, log.Named("lifetime"))
	addHandleService(&loop, handles)
	a.loop = leader.NewLoop(loop)
	registry.MustRegister(a.collectors()...)
	registry.MustRegister(rolloutMetrics{models: models, leading: a.loop.Leading})
	if err := loop.Metrics.Register(registry); err != nil {
		return nil, err
	}
	options := api.Options{
		Scheduler: apiScheduler{a.loop, a}, Blobs: blobObjects{a.blobs}, Registry: registry, Log: log.Named("http"), Levels: cfg.Topology.Levels,
		Doctor: a.runDoctor, Failing: a.failingTasks, InFlight: cfg.Limits.SubmissionsInFlight,
		Logs:    ranklog.Reader{Store: a.blobs, Retention: logRetention(cfg.Retention)},
		Uploads: uploadsPort{a.uploads(), a}, Arrays: a.loop, Models: models, Runs: runs,
		Reports: a.loop, Archive: &archive.Archive{Store: a.blobs}, History: historyPort{&archive.Archive{Store: a.blobs}, a.loop},
		Gate: a.guards.httpGate, Audit: a.guards.audit, TLS: a.guards.http, Page: ui.ConsoleHandler(), Execs: execPort{a.link},
		Checkpoints: checkpoint.Reader{Store: a.blobs, SharedDir: a.nomad.CheckpointDir}, Outputs: delivery.Reader{Store: a.blobs},
		LiveLogs: logPort{a.link}, Downloads: blobObjects{a.blobs},
	}
	if cfg.Videos != nil {
		videoMetrics := service.NewMetrics()
		a.videos = newVideoService(a.reloader, a.loop, models, decoderPort{a.link, a.storeID}, a.store, a.blobs, videoMetrics, log.Named("videos"))
		if err := videoMetrics.Register(registry); err != nil {
			return nil, err
		}
		options.Videos = a.videos
		options.Page = ui.Handler()
		a.webhooks = a.videos.webhookService
	} else {
		a.webhooks = newWebhookService(cfg, webhooksOnly(log.Named("webhooks")), a.loop, a.store)
	}
	options.Webhooks = a.webhooks
	a.http, err = api.New(options)
	return a, err
}

// loopConfig returns the rules and adapters of the coordinator's loop.
func (a *agent) loopConfig(lanes leader.Nomad, log hclog.Logger) leader.LoopConfig {
	cfg := a.cfg
	return leader.LoopConfig{
		Core: coordinator.Config{
			Weights: cfg.Weights, Capacity: cfg.Capacity, Policy: cfg.Policy, RequiredCheck: cfg.RequiredCheck,
			Rules: cfg.Rules, ReadyTimeout: cfg.Start.ReadyTimeout, LaneIdle: cfg.Start.LaneIdle, Lease: link.Lease,
			MaxQueue: cfg.Limits.Queue, MaxOpening: cfg.Limits.LanesOpening, MaxFinished: maxFinished, Retention: cfg.Retention.Gangs,
			BlobOutageTimeout: cfg.Blob.OutageTimeout,
		},
		Store:       consulPort{a.store},
		Follower:    mirrorPort{consul.NewMirror(a.store, recovery.ReadAhead, recovery.Prefixes()...)},
		Nomad:       lanes,
		Nodes:       nodesPort{agent: a, server: a.link},
		Blobs:       publisher{a.blobs},
		Saved:       checkpoints{a.blobs},
		Archive:     lifetime.Archive{Archive: &archive.Archive{Store: a.blobs}},
		Log:         log,
		Metrics:     leader.NewMetrics(),
		MaxRequests: cfg.Limits.SubmissionsInFlight,
	}
}

// observe passes a link event to the coordinator's loop.
func (a *agent) observe(e link.Event) {
	if _, isolated := e.(link.Isolated); isolated {
		a.loop.HandleHeartbeatsStopped()
		return
	}
	if in := linkadapter.Input(e); in != nil {
		a.loop.Observe(in)
	}
}

// followLeader tracks the leader in Consul, for request forwarding and for the link, until ctx ends.
func (a *agent) followLeader(ctx context.Context) error {
	for leader := range a.store.WatchLeader(ctx) {
		a.setConsulLeader(leader)
	}
	return ctx.Err()
}

// successorTimeout is how long an exiting agent waits for the next leader.
const successorTimeout = 500 * time.Millisecond

// awaitSuccessor returns once another agent is the leader and the nodes have been notified, or after
// successorTimeout. It returns immediately if there is no other agent.
func (a *agent) awaitSuccessor(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, successorTimeout)
	defer cancel()
	if !a.hasOtherAgents(ctx) {
		return
	}
	for leader := range a.store.WatchLeader(ctx) {
		if leader.Held && leader.Name != a.cfg.Name {
			a.setConsulLeader(leader)
			return
		}
	}
}

// hasOtherAgents reports whether Consul lists other live agents.
func (a *agent) hasOtherAgents(ctx context.Context) bool {
	all, err := a.store.Agents(ctx)
	delete(all, a.cfg.Name)
	maps.DeleteFunc(all, func(_ string, one consul.Agent) bool { return !one.Alive })
	return err == nil && len(all) > 0
}

// setConsulLeader records the leader according to Consul. While this agent is the leader, its announcement to the
// nodes does not change.
func (a *agent) setConsulLeader(leader consul.Leadership) {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.leader = leader
	if !a.leading {
		a.announceLeader()
	}
}

// setLeading records that this agent has started or stopped leading. Consul may have reported the next leader before
// this agent noticed that it was deposed.
func (a *agent) setLeading(leading bool, term gang.Sealed) {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.leading = leading
	a.term = term
	a.announceLeader()
}

// announceLeader announces the leader to the nodes. The caller holds mu, so that the last announcement reflects the
// latest state.
func (a *agent) announceLeader() {
	if a.leading {
		a.link.SetLeader(true, "", a.term)
		return
	}
	address := a.leader.LinkAddr
	if !a.leader.Held || address == a.cfg.Link.Advertise {
		address = ""
	}
	a.link.SetLeader(false, address, gang.Sealed{})
}

// apiScheduler extends the loop with the api.Scheduler methods that need the whole agent.
type apiScheduler struct {
	*leader.Loop
	agent *agent
}

// Leader implements api.Scheduler.
func (s apiScheduler) Leader() (string, bool) {
	if s.Leading() {
		return s.agent.cfg.HTTP.Advertise, true
	}
	s.agent.mu.Lock()
	defer s.agent.mu.Unlock()
	if !s.agent.leader.Held || s.agent.leader.Name == s.agent.cfg.Name {
		return "", false
	}
	return s.agent.leader.HTTPAddr, false
}

// Ready implements api.Scheduler.
func (s apiScheduler) Ready() error {
	address, self := s.Leader()
	switch waiting := s.WhyNotLeading(); {
	case self:
		return nil
	case waiting != nil:
		return fmt.Errorf("%w: %w", gang.ErrNotLeading, waiting)
	case address == "":
		return fmt.Errorf("no leader: check that Consul at %s is reachable: %w", check.Redact(s.agent.cfg.Consul.Address, nil), gang.ErrNotLeading)
	case !s.Prepared():
		return fmt.Errorf("this agent is still loading records and is not ready for failover: %w", gang.ErrNotNow)
	}
	return nil
}

// blobObjects opens objects for the API.
type blobObjects struct{ store *blob.Store }

// Open implements api.Blobs.
func (o blobObjects) Open(ctx context.Context, key string) (io.ReadSeekCloser, error) {
	body, err := pieces.Open(ctx, o.store, key)
	if errors.Is(err, blob.ErrNotFound) {
		err = fmt.Errorf("%w: %w", err, fs.ErrNotExist)
	}
	return body, err
}

// OpenVerified implements download.Store.
func (o blobObjects) OpenVerified(ctx context.Context, a gang.Artifact) (io.ReadSeekCloser, error) {
	return pieces.OpenVerified(ctx, o.store, a)
}

// Fetch implements download.Store.
func (o blobObjects) Fetch(ctx context.Context, a gang.Artifact, to io.Writer) error {
	return pieces.Fetch(ctx, o.store, a, to)
}

// checkpoints finds, commits and removes gangs' checkpoints for the coordinator.
type checkpoints struct{ store *blob.Store }

// Find implements leader.Checkpoints.
func (c checkpoints) Find(ctx context.Context, run msg.Run) ([]gang.Saved, error) {
	return checkpoint.Committed(ctx, c.store, run.Gang, run.Attempt)
}

// CommitLocal implements leader.Checkpoints.
func (c checkpoints) CommitLocal(ctx context.Context, a msg.CommitLocal) ([]int, error) {
	m := checkpoint.Manifest{Gang: a.Gang, Fence: a.Fence, Saved: a.Saved}
	missing, err := checkpoint.CommitLocal(ctx, c.store, m, a.Members)
	if errors.Is(err, checkpoint.ErrLost) || errors.Is(err, checkpoint.ErrUnusable) {
		return nil, fmt.Errorf("%w: %w", msg.ErrSaveLost, err)
	}
	if err != nil || len(missing) > 0 {
		return missing, err
	}
	var keep []checkpoint.Point
	for _, s := range a.Keep {
		if s.FromGang == "" {
			keep = append(keep, checkpoint.Locate(a.Gang, s))
		}
	}
	_ = checkpoint.Prune(ctx, c.store, m.Point(), keep...) // the next commit deletes what remains
	return nil, nil
}

// Verify implements leader.Checkpoints.
func (c checkpoints) Verify(ctx context.Context, id gang.ID, s gang.Saved) error {
	err := checkpoint.Verify(ctx, c.store, checkpoint.Locate(id, s))
	if errors.Is(err, checkpoint.ErrUnusable) {
		return fmt.Errorf("%w: %w", msg.ErrCheckpointDamaged, err)
	}
	return err
}

// Drop implements leader.Checkpoints.
func (c checkpoints) Drop(ctx context.Context, id gang.ID, keep *gang.FinalCheckpoint) error {
	if keep != nil {
		return checkpoint.PruneToFinal(ctx, c.store, id, keep.Attempt)
	}
	return checkpoint.Drop(ctx, c.store, id)
}
