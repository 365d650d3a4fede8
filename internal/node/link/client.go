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

// ClientConfig is what every stream of a node needs.
type ClientConfig struct {
	Resolver    Resolver
	Credentials Credentials
	Log         hclog.Logger
	// Exec serves the sessions of a keeper.
	Exec ExecHandler
	// DialRelay connects a keeper to the Relay of its driver plugin. It may be nil.
	DialRelay func() (net.Conn, error)
	// deadAfter, retellFirst and leaderless are the package's, but in tests.
	deadAfter, retellFirst time.Duration
	// leaderless is how long an agent may know of no leader before another is asked.
	leaderless time.Duration
	// dialOptions lets tests replace the network.
	dialOptions []grpc.DialOption
}

// endpoint is one kind of stream, seen from the node.
type endpoint[R, O any] struct {
	name string
	open func(context.Context, linkpb.LinkClient) (grpc.BidiStreamingClient[R, O], error)
	// pump sends the hello, and then reports until its context ends. It returns errClosed
	// where there is nothing more to say in this stream.
	pump func(ctx context.Context, send func(*R) error) error
	// leader returns the Leader message in an order, or nil.
	leader func(*O) *linkpb.Leader
	// lease does the same for a Lease. It is nil for streams without leases.
	lease func(*O) *linkpb.Lease
	// deliver hands an order on; it may block.
	deliver func(context.Context, *O)
	// relay, if set, passes the renewals that arrive by another way to take, until its context
	// ends. It starts with each order in which the agent says that it leads.
	relay func(ctx context.Context, leads *O, take func(*O))
	// home is the agent that has read all that was said, and is tried first the next time; nil
	// where there is none.
	home *string
}

var errMoved = errors.New("another agent is the leader")
var errDead = errors.New("no answer from the agent")

// errTimeout is the errDead of an agent that may only be slow.
var errTimeout = fmt.Errorf("%w: timed out", errDead)
var errLeaderless = errors.New("the agent knows no reachable leader")

// run keeps a stream open, to the leader where one is known. It returns when ctx ends, or once
// an agent has read all that there was to say.
func run[R, O any](ctx context.Context, cfg ClientConfig, e endpoint[R, O]) error {
	cfg.deadAfter = cmp.Or(cfg.deadAfter, deadAfter)
	// Relayed renewals would hide a keeper's broken connection. This makes grpc-go set TCP_USER_TIMEOUT, so
	// that a report that is never acknowledged ends it. A stream is never quiet for long enough to cause a ping.
	unacknowledged := grpc.WithKeepaliveParams(keepalive.ClientParameters{Time: time.Hour, Timeout: unacknowledgedLimit})
	s := newSearch(cfg, e.name)
	d := newDialer(cfg.Credentials, append([]grpc.DialOption{unacknowledged}, cfg.dialOptions...)...)
	defer d.close()
	if e.home != nil {
		s.redirect = *e.home
	}
	for {
		address, err := s.next(ctx)
		if err != nil {
			return err
		}
		v := session(ctx, address, s, d, e)
		if ctx.Err() != nil {
			return ctx.Err()
		}
		if errors.Is(v.err, errClosed) {
			if e.home != nil {
				*e.home = address
			}
			return nil
		}
		s.ended(address, v)
	}
}

// troubles puts into the log what keeps a node from gangd: each thing once, and not every
// two seconds.
type troubles struct {
	log  hclog.Logger
	told string
	// away is since when no agent has said a word, and patience how long that is no news;
	// missed is whether it was told.
	away     time.Time
	patience time.Duration
	missed   bool
}

func (t *troubles) tell(problem string, err error, about ...any) {
	if err.Error() != t.told {
		t.told = err.Error()
		t.log.Warn(problem, append(about, "error", err)...)
	}
}

// ended takes in what ended a stream.
func (t *troubles) ended(address string, err error) {
	t.log.Debug("link stream ended", "address", address, "error", err)
	switch {
	case kept(err):
		t.tell("cannot connect to gangd", err, "address", address)
	case !errors.Is(err, errDead):
		t.away = time.Time{}
		t.missed = false
	case t.away.IsZero():
		t.away = time.Now()
	case !t.missed && time.Since(t.away) > t.patience:
		t.missed = true
		t.log.Warn("gangd is unreachable; retrying", "address", address, "error", err,
			"mend", "check that an agent is running there; if it uses TLS, set gangd_ca_file to its CA")
	}
}

// errCredentials is wrapped where the files of the node's credentials will not do.
var errCredentials = errors.New("invalid node credentials")

// kept reports whether what ended a stream stays so until somebody changes it.
func kept(err error) bool {
	code := status.Code(err)
	return errors.Is(err, errCredentials) || code == codes.Unauthenticated || code == codes.PermissionDenied
}

// unreached is the error of a stream on which no word came: where not even a refusal did,
// nobody is there.
func unreached(err error) error {
	if status.Code(err) != codes.Unavailable {
		return err
	}
	return fmt.Errorf("%w: %w", errDead, err)
}

// session runs one stream to its end. It ends when nothing was heard for the agent's timeout,
// before or after the connection is established.
func session[R, O any](ctx context.Context, address string, s *search, d *dialer, e endpoint[R, O]) (v visit) {
	began := time.Now()
	ctx, conn, err := d.connect(context.WithValue(ctx, agentAddressKey{}, address), address)
	if err != nil {
		return visit{err: err}
	}
	defer func() { d.release(address, conn, v.err) }()
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	watch := watchAgent(cancel, s, address)
	defer watch.stop()
	stream, err := e.open(ctx, linkpb.NewLinkClient(conn))
	if err != nil {
		if cause := context.Cause(ctx); cause != nil {
			err = cause
		}
		return visit{err: fmt.Errorf("open %s stream to gangd at %s: %w", e.name, address, unreached(err))}
	}
	pumped := make(chan error, 1)
	go func() {
		err := e.pump(ctx, stream.Send)
		if errors.Is(err, errClosed) {
			stream.CloseSend() // the agent ends the stream once it has read all; it never fails
		} else if err != nil && !errors.Is(err, io.EOF) { // that is all that sending says of a stream which ended: receiving says why
			cancel(err)
		}
		pumped <- err
	}()
	redirect, err := receive(ctx, stream, e, watch)
	cancel(err)
	if said := <-pumped; errors.Is(said, errClosed) && errors.Is(err, io.EOF) && watch.led {
		return visit{err: said}
	}
	if !watch.spoke {
		err = unreached(err)
	}
	return visit{err: err, lasted: time.Since(began), led: watch.led, redirect: redirect, reconnectDelay: watch.reconnectDelay}
}

// agentWatch ends a stream whose agent is dead, or does not lead.
type agentWatch struct {
	search  *search
	address string

	spoke, led     bool
	told           *linkpb.Leader
	dead, leave    *time.Timer
	reconnectDelay time.Duration // from the leader
}

func watchAgent(end context.CancelCauseFunc, s *search, address string) *agentWatch {
	return &agentWatch{
		search: s, address: address,
		dead:  time.AfterFunc(s.timeouts.connecting(address), func() { end(errTimeout) }),
		leave: time.AfterFunc(math.MaxInt64, func() { end(errLeaderless) }),
	}
}

func (w *agentWatch) stop() {
	w.dead.Stop()
	w.leave.Stop()
}

// heard notes a message, and the leader that it names, if any. It reports whether to follow
// a redirect to that leader now.
func (w *agentWatch) heard(leader *linkpb.Leader) bool {
	w.spoke = true
	w.dead.Reset(w.search.timeouts.connected(w.address))
	if leader == nil || w.told != nil && leader.Self == w.told.Self && leader.Address == w.told.Address {
		return false
	}
	w.told = leader
	switch {
	case leader.Self:
		w.led = true
		w.reconnectDelay = min(time.Duration(leader.ReconnectDelayMillis)*time.Millisecond, reconnectWindow)
		w.leave.Stop()
		w.search.patience.Reset()
		w.search.timeouts.leaderIs(w.address)
	case leader.Address == "":
		w.search.timeouts.leaderIs("")
		w.leave.Reset(w.search.patience.NextBackOff())
	default:
		w.search.timeouts.leaderIs(leader.Address)
		wait := w.search.distrust(leader.Address)
		if wait <= 0 {
			return true
		}
		w.leave.Reset(wait) // this agent is the first to learn of a successor
	}
	return false
}

// receive delivers orders until the stream ends, or redirects to the address that it returns.
func receive[R, O any](ctx context.Context, stream grpc.BidiStreamingClient[R, O], e endpoint[R, O], watch *agentWatch) (string, error) {
	var mu sync.Mutex // the relay also takes orders
	take := func(ctx context.Context, order *O) (moved bool) {
		mu.Lock()
		defer mu.Unlock()
		if e.leader(order).GetOverloaded() || e.lease != nil && e.lease(order).GetOverloaded() {
			watch.search.timeouts.overloadedAt = time.Now()
		}
		if watch.heard(e.leader(order)) {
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
		if take(ctx, order) {
			return leader.Address, errMoved
		}
		if leader.GetSelf() && e.relay != nil {
			stopRelay = runUntilStopped(ctx, func(ctx context.Context) {
				e.relay(ctx, order, func(renewal *O) { take(ctx, renewal) })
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

// Node is what the driver plugin says of its node.
type Node struct {
	Hello func() *linkpb.NodeHello
	// Changed has the hello said again.
	Changed <-chan struct{}
	// Cache is optional.
	Cache Cache
	// Check carries out a check, and may block.
	Check func(context.Context, *linkpb.Check) *linkpb.CheckResult
	// Decode is required if the hello offers decoders.
	Decode DecodeFunc
	// Samples is optional.
	Samples <-chan *linkpb.GpuSamples
	// LaneNamespace, if set, receives that of each leader. It must not block.
	LaneNamespace func(string)
	// Relay is optional. Without it, the agent renews each keeper's stream.
	Relay *Relay
}

// RunNode keeps the driver plugin's stream, and beats at the interval. It
// returns when ctx ends.
func RunNode(ctx context.Context, cfg ClientConfig, interval time.Duration, n Node) error {
	cache := cmp.Or[Cache](n.Cache, noCache{})
	checks := newChecker(n.Check)
	deliver := deliverDecodes(cfg, n.Decode, checks.deliver(deliverDownloads(cache)))
	relay := cmp.Or(n.Relay, NewRelay())
	renewEvery := requestedRenewalInterval(cmp.Or(cfg.deadAfter, deadAfter))
	var overloaded, answersRequests atomic.Bool
	period := func() time.Duration {
		if overloaded.Load() {
			return beatSlowdown * interval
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
			// The next heartbeat would be too late.
			if answersRequests.Load() && time.Since(requested) > renewEvery+slot-period() {
				report.Renew = relay.request()
				requested = time.Now()
			}
			return sendReport(report)
		}
		overloaded.Store(false) // this may be another agent
		answersRequests.Store(false)
		err := send(hello())
		tick := time.NewTimer(untilSlot(rand.N(interval))) // so that nodes which came together do not beat together
		defer tick.Stop()
		for ; err == nil; tick.Reset(untilSlot(period())) { // any report is a heartbeat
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
		pump:   pump,
		leader: (*linkpb.NodeOrder).GetLeader,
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

// RunDevice tells the leader of a node's GPUs: at once when an inventory arrives, and the newest again
// after pauses that grow from retellFirst to retellMost. It returns when ctx ends.
func RunDevice(ctx context.Context, cfg ClientConfig, inventory <-chan []*linkpb.Gpu) error {
	d := devices{boot: BootID(), inventory: inventory, first: cmp.Or(cfg.retellFirst, retellFirst)}
	again := time.NewTimer(math.MaxInt64)
	defer again.Stop()
	for {
		select {
		case next, open := <-d.inventory:
			d.take(next, open)
			if !open {
				continue
			}
		case <-again.C:
			d.pause = min(retellSlower*d.pause, retellMost)
			if time.Since(d.changed) < retellIll && d.ill() {
				d.pause = d.first
			}
		case <-ctx.Done():
			return ctx.Err()
		}
		if err := run(ctx, cfg, d.endpoint()); err != nil {
			return err
		}
		again.Reset(d.pause/2 + rand.N(d.pause/2+1)) // thousands that reported together do not come back together
	}
}

// devices is what a device plugin has to tell.
type devices struct {
	boot      string
	inventory <-chan []*linkpb.Gpu
	latest    []*linkpb.Gpu
	changed   time.Time
	pause     time.Duration // until it is told again
	first     time.Duration
	home      string
}

func (d *devices) ill() bool {
	return slices.ContainsFunc(d.latest, func(g *linkpb.Gpu) bool { return !g.Healthy || g.ForeignUse != "" })
}

func (d *devices) take(next []*linkpb.Gpu, open bool) {
	if !open {
		d.inventory = nil // there will be no news
		return
	}
	d.latest = next
	d.changed = time.Now()
	d.pause = d.first
}

func (d *devices) endpoint() endpoint[linkpb.DeviceReport, linkpb.DeviceOrder] {
	return endpoint[linkpb.DeviceReport, linkpb.DeviceOrder]{
		name: "device",
		open: func(ctx context.Context, c linkpb.LinkClient) (grpc.BidiStreamingClient[linkpb.DeviceReport, linkpb.DeviceOrder], error) {
			return c.Device(ctx)
		},
		pump: func(_ context.Context, send func(*linkpb.DeviceReport) error) error {
			select {
			case next, open := <-d.inventory: // while gangd was away
				d.take(next, open)
			default:
			}
			if err := send(&linkpb.DeviceReport{Protocol: Protocol, BootId: d.boot, Gpus: d.latest}); err != nil {
				return err
			}
			return errClosed
		},
		leader:  (*linkpb.DeviceOrder).GetLeader,
		deliver: func(context.Context, *linkpb.DeviceOrder) {},
		home:    &d.home,
	}
}

// RunKeeper keeps a keeper's stream: at each start of a stream hello is sent,
// then what the queue replays, then what is put into it. A keeper that has nothing to say
// answers where the agent asks: a node may have many, and its driver plugin beats for it. Orders are delivered
// to the channel. It returns when ctx ends, or once the queue is closed and an agent has
// read all that was in it.
func RunKeeper(ctx context.Context, cfg ClientConfig, hello func() *linkpb.Admit, out *Queue, orders chan<- *linkpb.KeeperOrder) error {
	return run(ctx, cfg, endpoint[linkpb.KeeperReport, linkpb.KeeperOrder]{
		name: "keeper",
		open: func(ctx context.Context, c linkpb.LinkClient) (grpc.BidiStreamingClient[linkpb.KeeperReport, linkpb.KeeperOrder], error) {
			return c.Keeper(ctx)
		},
		pump:   keeperPump(hello, out),
		leader: (*linkpb.KeeperOrder).GetLeader,
		lease:  (*linkpb.KeeperOrder).GetLease,
		relay:  relayedRenewals(cfg.DialRelay),
		deliver: deliverExecs(cfg, func(ctx context.Context, o *linkpb.KeeperOrder) {
			out.answer(o)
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
		for _, r := range out.restart() {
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
