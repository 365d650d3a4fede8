package link

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"math"
	"math/rand/v2"
	"net"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/go-hclog"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/keepalive"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	"github.com/gangd/gangd/internal/node/link/linkpb"
)

// ClientConfig holds the settings common to all of a node's streams.
type ClientConfig struct {
	Resolver    Resolver
	Credentials Credentials
	Log         hclog.Logger
	// Exec serves a keeper's exec sessions.
	Exec ExecHandler
	// DialRelay connects a keeper to the Relay of its driver plugin. It may be nil.
	DialRelay func() (net.Conn, error)
	// deadAfter and resendFirst override the package constants in tests.
	deadAfter, resendFirst time.Duration
	// leaderlessTimeout is how long the client stays with an agent that knows no leader. It then tries another agent.
	leaderlessTimeout time.Duration
	// dialOptions lets tests replace the network.
	dialOptions []grpc.DialOption
}

// endpoint describes the node's side of one kind of stream. R is the type of its reports, and O the type of its orders.
type endpoint[R, O any] struct {
	name string
	open func(context.Context, linkpb.LinkClient) (grpc.BidiStreamingClient[R, O], error)
	// sendReports sends the hello, and then sends reports until its context ends. It returns errClosed once it has
	// nothing more to send on this stream.
	sendReports func(ctx context.Context, send func(*R) error) error
	// leader returns the Leader message in an order, or nil.
	leader func(*O) *linkpb.Leader
	// lease returns the Lease in an order, or nil. The field is nil for streams without leases.
	lease func(*O) *linkpb.Lease
	// deliver passes an order to its consumer. It may block.
	deliver func(context.Context, *O)
	// relay, if set, passes the renewals that arrive outside the stream to handle, until its context ends. It is
	// restarted for each order in which the agent announces that it is the leader.
	relay func(ctx context.Context, announcement *O, handle func(*O))
	// lastAgent, if not nil, stores the address of the agent that last read all reports. The next run tries that agent first.
	lastAgent *string
}

var errRedirected = errors.New("another agent is the leader")
var errDead = errors.New("no answer from the agent")

// errTimeout wraps errDead for an agent that may only be slow.
var errTimeout = fmt.Errorf("%w: timed out", errDead)
var errLeaderless = errors.New("the agent knows no reachable leader")

// run keeps a stream open, to the leader if one is known. It returns when ctx ends, or once an agent has read the
// endpoint's last report.
func run[R, O any](ctx context.Context, cfg ClientConfig, e endpoint[R, O]) error {
	cfg.deadAfter = cmp.Or(cfg.deadAfter, deadAfter)
	// A keeper whose own connection is broken would not notice, because it still gets renewals through the relay.
	// This option makes grpc-go set TCP_USER_TIMEOUT, so that an unacknowledged report closes the connection. The
	// option causes no pings, because a stream is never idle for an hour.
	unacknowledged := grpc.WithKeepaliveParams(keepalive.ClientParameters{Time: time.Hour, Timeout: unacknowledgedLimit})
	s := newSearch(cfg, e.name)
	d := newDialer(cfg.Credentials, append([]grpc.DialOption{unacknowledged}, cfg.dialOptions...)...)
	defer d.close()
	if e.lastAgent != nil {
		s.redirect = *e.lastAgent
	}
	for {
		address, err := s.next(ctx)
		if err != nil {
			return err
		}
		result := runStream(ctx, address, s, d, e)
		if ctx.Err() != nil {
			return ctx.Err()
		}
		if errors.Is(result.err, errClosed) {
			if e.lastAgent != nil {
				*e.lastAgent = address
			}
			return nil
		}
		s.recordResult(address, result)
	}
}

// problemLog logs why a node cannot reach gangd. It logs each problem once, rather than on every retry.
type problemLog struct {
	log        hclog.Logger
	lastLogged string
	// unreachableSince is the start of the period in which no agent has responded. Once that period exceeds
	// warnAfter, a warning is logged and warned is set.
	unreachableSince time.Time
	warnAfter        time.Duration
	warned           bool
}

func (p *problemLog) warnOnce(problem string, err error, args ...any) {
	if err.Error() != p.lastLogged {
		p.lastLogged = err.Error()
		p.log.Warn(problem, append(args, "error", err)...)
	}
}

// streamEnded records the error that ended a stream.
func (p *problemLog) streamEnded(address string, err error) {
	p.log.Debug("link stream ended", "address", address, "error", err)
	switch {
	case isPermanent(err):
		p.warnOnce("cannot connect to gangd", err, "address", address)
	case !errors.Is(err, errDead):
		p.unreachableSince = time.Time{}
		p.warned = false
	case p.unreachableSince.IsZero():
		p.unreachableSince = time.Now()
	case !p.warned && time.Since(p.unreachableSince) > p.warnAfter:
		p.warned = true
		p.log.Warn("gangd is unreachable; retrying", "address", address, "error", err,
			"mend", "check that an agent is running there; if it uses TLS, set gangd_ca_file to its CA")
	}
}

// errCredentials is wrapped if the node's credential files are unreadable or invalid.
var errCredentials = errors.New("invalid node credentials")

// isPermanent reports whether a stream error will persist until an operator changes the configuration.
func isPermanent(err error) bool {
	code := status.Code(err)
	return errors.Is(err, errCredentials) || code == codes.Unauthenticated || code == codes.PermissionDenied
}

// markUnreachable classifies the error of a stream that received no message. Unless the agent explicitly refused the
// stream, the result wraps errDead.
func markUnreachable(err error) error {
	if status.Code(err) != codes.Unavailable {
		return err
	}
	return fmt.Errorf("%w: %w", errDead, err)
}

// runStream runs one stream until it ends. It gives up if nothing arrives within the agent's timeout, either before
// or after the connection is established.
func runStream[R, O any](ctx context.Context, address string, s *search, d *dialer, e endpoint[R, O]) (result streamResult) {
	started := time.Now()
	ctx, conn, err := d.connect(context.WithValue(ctx, agentAddressKey{}, address), address)
	if err != nil {
		return streamResult{err: err}
	}
	defer func() { d.release(address, conn, result.err) }()
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	watch := watchAgent(cancel, s, address)
	defer watch.stop()
	stream, err := e.open(ctx, linkpb.NewLinkClient(conn))
	if err != nil {
		if cause := context.Cause(ctx); cause != nil {
			err = cause
		}
		return streamResult{err: fmt.Errorf("open %s stream to gangd at %s: %w", e.name, address, markUnreachable(err))}
	}
	pumped := make(chan error, 1)
	go func() {
		err := e.sendReports(ctx, stream.Send)
		if errors.Is(err, errClosed) {
			stream.CloseSend() // never fails; the agent ends the stream once it has read everything
		} else if err != nil && !errors.Is(err, io.EOF) { // Send returns only io.EOF for an ended stream, and Recv returns the cause
			cancel(err)
		}
		pumped <- err
	}()
	redirect, err := receive(ctx, stream, e, watch)
	cancel(err)
	if pumpErr := <-pumped; errors.Is(pumpErr, errClosed) && errors.Is(err, io.EOF) && watch.wasLeader {
		return streamResult{err: pumpErr}
	}
	if !watch.responded {
		err = markUnreachable(err)
	}
	return streamResult{err: err, lasted: time.Since(started), wasLeader: watch.wasLeader, redirect: redirect, reconnectDelay: watch.reconnectDelay}
}

// receive delivers orders until the stream ends. If the agent redirects the client, receive returns the leader's address.
func receive[R, O any](ctx context.Context, stream grpc.BidiStreamingClient[R, O], e endpoint[R, O], watch *agentWatch) (string, error) {
	var mu sync.Mutex // the relay goroutine also calls handle
	handle := func(ctx context.Context, order *O) (moved bool) {
		mu.Lock()
		defer mu.Unlock()
		if e.leader(order).GetOverloaded() || e.lease != nil && e.lease(order).GetOverloaded() {
			watch.search.timeouts.overloadedAt = time.Now()
		}
		if watch.onMessage(e.leader(order)) {
			return true
		}
		e.deliver(ctx, order)
		return false
	}
	stopRelay := func() {}
	defer func() { stopRelay() }()
	for {
		order, err := stream.Recv()
		if err != nil {
			return "", cmp.Or(context.Cause(ctx), err)
		}
		leader := e.leader(order)
		if leader != nil {
			stopRelay()
		}
		if handle(ctx, order) {
			return leader.Address, errRedirected
		}
		if leader.GetSelf() && e.relay != nil {
			stopRelay = runUntilStopped(ctx, func(ctx context.Context) {
				e.relay(ctx, order, func(renewal *O) { handle(ctx, renewal) })
			})
		}
	}
}

// runUntilStopped runs f in a goroutine. stop cancels its context, and waits for it.
func runUntilStopped(ctx context.Context, f func(context.Context)) (stop func()) {
	ctx, cancel := context.WithCancel(ctx)
	var running sync.WaitGroup
	running.Go(func() { f(ctx) })
	return func() {
		cancel()
		running.Wait()
	}
}

// Node connects the driver plugin to its stream. It supplies the node's reports, and handles the leader's orders.
type Node struct {
	Hello func() *linkpb.NodeHello
	// Changed signals that the hello must be sent again.
	Changed <-chan struct{}
	// Cache is optional.
	Cache Cache
	// Check runs a check, and may block.
	Check func(context.Context, *linkpb.Check) *linkpb.CheckResult
	// Decode is required if the hello offers decoders.
	Decode DecodeFunc
	// Samples is optional.
	Samples <-chan *linkpb.GpuSamples
	// LaneNamespace, if set, receives each leader's Nomad namespace for lanes. It must not block.
	LaneNamespace func(string)
	// Relay is optional. Without it, the agent renews each keeper's stream.
	Relay *Relay
}

// RunNode maintains the driver plugin's stream, and sends a heartbeat every interval. It returns when ctx ends.
func RunNode(ctx context.Context, cfg ClientConfig, interval time.Duration, n Node) error {
	cache := cmp.Or[Cache](n.Cache, noCache{})
	checks := newChecker(n.Check)
	deliver := deliverDecodes(cfg, n.Decode, checks.orderHandler(deliverDownloads(cache)))
	relay := cmp.Or(n.Relay, NewRelay())
	renewEvery := requestedRenewalInterval(cmp.Or(cfg.deadAfter, deadAfter))
	var overloaded, answersRequests atomic.Bool
	period := func() time.Duration {
		if overloaded.Load() {
			return heartbeatSlowdown * interval
		}
		return interval
	}
	pump := func(ctx context.Context, sendReport func(*linkpb.NodeReport) error) error {
		hello := func() *linkpb.NodeReport {
			hello := proto.CloneOf(n.Hello())
			helloToRelease05(hello)
			return &linkpb.NodeReport{Hello: hello, Cache: encodeReport(cache.Report())}
		}
		var requested time.Time
		send := func(report *linkpb.NodeReport) error {
			// Request a renewal now if the next heartbeat would be too late for it.
			if answersRequests.Load() && time.Since(requested) > renewEvery+sendSlot-period() {
				report.Renew = relay.request()
				requested = time.Now()
			}
			return sendReport(report)
		}
		overloaded.Store(false) // the new stream may go to a different agent
		answersRequests.Store(false)
		err := send(hello())
		tick := time.NewTimer(untilSlot(rand.N(interval))) // spreads the heartbeats of nodes that connected together
		defer tick.Stop()
		for ; err == nil; tick.Reset(untilSlot(period())) { // any report counts as a heartbeat
			select {
			case <-tick.C:
				err = send(new(linkpb.NodeReport))
			case samples := <-n.Samples:
				err = send(&linkpb.NodeReport{Samples: samples})
			case <-cache.Changed():
				err = send(&linkpb.NodeReport{Cache: encodeReport(cache.Report())})
			case result := <-checks.results:
				err = send(&linkpb.NodeReport{Checked: result})
			case <-n.Changed:
				err = send(hello())
			case <-ctx.Done():
				return nil
			}
		}
		return err
	}
	return run(ctx, cfg, endpoint[linkpb.NodeReport, linkpb.NodeOrder]{
		name: "node",
		open: func(ctx context.Context, c linkpb.LinkClient) (grpc.BidiStreamingClient[linkpb.NodeReport, linkpb.NodeOrder], error) {
			return c.Node(ctx)
		},
		sendReports: pump,
		leader:      (*linkpb.NodeOrder).GetLeader,
		deliver: func(ctx context.Context, o *linkpb.NodeOrder) {
			if leader := o.GetLeader(); leader != nil {
				overloaded.Store(leader.Overloaded)
				answersRequests.Store(leader.Self)
				relay.renew(o.RenewedStreams, leader.Overloaded)
				if leader.Self && n.LaneNamespace != nil {
					n.LaneNamespace(leader.LaneNamespace)
				}
			}
			deliver(ctx, o)
		},
	})
}

// RunDevice reports a node's GPUs to the leader. It sends each new inventory immediately, and resends the latest one
// at intervals that grow from resendFirst to resendMax. It returns when ctx ends.
func RunDevice(ctx context.Context, cfg ClientConfig, inventory <-chan []*linkpb.Gpu) error {
	d := deviceReporter{bootID: BootID(), inventory: inventory, firstResendDelay: cmp.Or(cfg.resendFirst, resendFirst)}
	resend := time.NewTimer(math.MaxInt64)
	defer resend.Stop()
	for {
		select {
		case next, open := <-d.inventory:
			d.update(next, open)
			if !open {
				continue
			}
		case <-resend.C:
			d.resendDelay = min(resendFactor*d.resendDelay, resendMax)
			if time.Since(d.changedAt) < resendUnhealthyFor && d.anyUnusable() {
				d.resendDelay = d.firstResendDelay
			}
		case <-ctx.Done():
			return ctx.Err()
		}
		if err := run(ctx, cfg, d.endpoint()); err != nil {
			return err
		}
		resend.Reset(d.resendDelay/2 + rand.N(d.resendDelay/2+1)) // jitter, so that thousands of nodes do not reconnect together
	}
}

// deviceReporter holds a device plugin's latest inventory, and its resend schedule.
type deviceReporter struct {
	bootID           string
	inventory        <-chan []*linkpb.Gpu
	latest           []*linkpb.Gpu
	changedAt        time.Time
	resendDelay      time.Duration // delay until the next resend
	firstResendDelay time.Duration
	lastAgent        string
}

func (d *deviceReporter) anyUnusable() bool {
	return slices.ContainsFunc(d.latest, func(g *linkpb.Gpu) bool { return !g.Healthy || g.ForeignUse != "" })
}

func (d *deviceReporter) update(next []*linkpb.Gpu, open bool) {
	if !open {
		d.inventory = nil // no more updates will arrive
		return
	}
	d.latest = next
	d.changedAt = time.Now()
	d.resendDelay = d.firstResendDelay
}

func (d *deviceReporter) endpoint() endpoint[linkpb.DeviceReport, linkpb.DeviceOrder] {
	return endpoint[linkpb.DeviceReport, linkpb.DeviceOrder]{
		name: "device",
		open: func(ctx context.Context, c linkpb.LinkClient) (grpc.BidiStreamingClient[linkpb.DeviceReport, linkpb.DeviceOrder], error) {
			return c.Device(ctx)
		},
		sendReports: func(_ context.Context, send func(*linkpb.DeviceReport) error) error {
			select {
			case next, open := <-d.inventory: // arrived while gangd was unreachable
				d.update(next, open)
			default:
			}
			if err := send(&linkpb.DeviceReport{Protocol: Protocol, BootId: d.bootID, Gpus: d.latest}); err != nil {
				return err
			}
			return errClosed
		},
		leader:    (*linkpb.DeviceOrder).GetLeader,
		deliver:   func(context.Context, *linkpb.DeviceOrder) {},
		lastAgent: &d.lastAgent,
	}
}

// RunKeeper maintains a keeper's stream, and delivers its orders to the channel. Each new stream starts with the
// hello, followed by the queue's replayed reports and then its queued reports. An idle keeper sends a heartbeat only
// on request, because a node may have many keepers, and its driver plugin sends heartbeats for all of them. RunKeeper
// returns when ctx ends, or once the queue is closed and an agent has read all of its reports.
func RunKeeper(ctx context.Context, cfg ClientConfig, hello func() *linkpb.Admit, out *Queue, orders chan<- *linkpb.KeeperOrder) error {
	return run(ctx, cfg, endpoint[linkpb.KeeperReport, linkpb.KeeperOrder]{
		name: "keeper",
		open: func(ctx context.Context, c linkpb.LinkClient) (grpc.BidiStreamingClient[linkpb.KeeperReport, linkpb.KeeperOrder], error) {
			return c.Keeper(ctx)
		},
		sendReports: keeperPump(hello, out),
		leader:      (*linkpb.KeeperOrder).GetLeader,
		lease:       (*linkpb.KeeperOrder).GetLease,
		relay:       relayedRenewals(cfg.DialRelay),
		deliver: deliverExecs(cfg, func(ctx context.Context, o *linkpb.KeeperOrder) {
			out.answerProbe(o)
			select {
			case orders <- o:
			case <-ctx.Done():
			}
		}),
	})
}

func keeperPump(hello func() *linkpb.Admit, out *Queue) func(context.Context, func(*linkpb.KeeperReport) error) error {
	return func(ctx context.Context, send func(*linkpb.KeeperReport) error) error {
		admit := proto.CloneOf(hello())
		announceToRelease05(admit)
		if err := send(&linkpb.KeeperReport{Report: &linkpb.KeeperReport_Admit{Admit: admit}}); err != nil {
			return err
		}
		for _, r := range out.prepareNewStream() {
			if err := send(r); err != nil {
				return err
			}
		}
		for {
			reports, err := out.take(ctx)
			if ctx.Err() != nil {
				return nil
			}
			if err != nil {
				return err
			}
			for _, r := range reports {
				if err := send(r); err != nil {
					return err
				}
			}
		}
	}
}
