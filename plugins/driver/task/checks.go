package task

import (
	"context"
	"crypto/rand"
	"errors"
	"net"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/gangd/gangd/internal/mailbox"
	"github.com/gangd/gangd/internal/node/link/linkpb"
	"github.com/gangd/gangd/internal/node/portrange"
	"github.com/gangd/gangd/internal/retry"
	"github.com/gangd/gangd/internal/store/blob"
)

const (
	// probeTimeout allows for one lost SYN.
	probeTimeout = 2 * time.Second

	storeCheckPrefix  = "node-checks/"
	storeCheckTimeout = 19 * time.Second
)

// checker runs the checks that the leader orders.
type checker struct {
	// findAddress returns the address at which ranks reach this node.
	findAddress func(context.Context) (string, error)
	dial        func(ctx context.Context, network, address string) (net.Conn, error)
	changed     chan<- struct{}
	ports       portrange.Range

	address atomic.Value // holds a string
}

func (d *Driver) startChecker(ctx context.Context, c nodeConfig) *checker {
	k := &checker{
		findAddress: func(ctx context.Context) (string, error) { return d.peerHost(ctx, c) },
		dial:        new(net.Dialer).DialContext, changed: d.changed, ports: c.ports(),
	}
	k.address.Store(c.AdvertiseAddr)
	go func() {
		delays := retry.Exponential(time.Second, time.Minute)
		for !k.refreshAddress(ctx) && retry.Sleep(ctx, delays.NextBackOff()) == nil {
		}
	}()
	return k
}

// probeAddress returns the address at which other nodes probe this one: a host, with a port if port_range is set. It
// is empty until the host is known.
func (c *checker) probeAddress() string {
	host, _ := c.address.Load().(string)
	if host == "" || c.ports.IsZero() {
		return host
	}
	return net.JoinHostPort(host, strconv.Itoa(c.ports.ProbePort()))
}

func (c *checker) refreshAddress(ctx context.Context) bool {
	address, err := c.findAddress(ctx)
	address = strings.ToValidUTF8(address, "?")
	if err == nil && c.address.Swap(address) != address {
		mailbox.Notify(c.changed)
	}
	return err == nil
}

func (c *checker) run(ctx context.Context, check *linkpb.Check) *linkpb.CheckResult {
	result := &linkpb.CheckResult{Reached: make([]bool, len(check.Peers))}
	go c.refreshAddress(ctx) // a stale address would fail every probe
	if check.BlobUrl != "" {
		if err := checkStore(ctx, check.BlobUrl, check.StoreId); err != nil {
			result.BlobError = err.Error()
		}
	}
	var dials sync.WaitGroup
	for i, peer := range check.Peers {
		dials.Go(func() { result.Reached[i] = c.canReach(ctx, peer) })
	}
	dials.Wait()
	return result
}

// canReach reports whether a peer is reachable. The peer needs no listener, because a refused connection also shows
// that packets travel both ways.
func (c *checker) canReach(ctx context.Context, peer string) bool {
	if _, _, err := net.SplitHostPort(peer); err != nil { // the peer has no port_range
		peer = net.JoinHostPort(peer, strconv.Itoa(portrange.Range{}.ProbePort()))
	}
	ctx, cancel := context.WithTimeout(ctx, probeTimeout)
	defer cancel()
	conn, err := c.dial(ctx, "tcp", peer)
	if err == nil {
		conn.Close()
	}
	return err == nil || errors.Is(err, syscall.ECONNREFUSED)
}

// checkStore checks that this node has the same blob store as the leader, unless leaderID is empty. It also writes
// and deletes an object.
func checkStore(ctx context.Context, url, leaderID string) error {
	// The check outlives the stream, so that it can delete what it wrote.
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), storeCheckTimeout)
	defer cancel()
	store, err := blob.Open(ctx, blob.WithID(url, leaderID))
	if err != nil {
		return err
	}
	defer store.Close()
	key := storeCheckPrefix + rand.Text()
	if err := store.Replace(ctx, key, []byte("ok\n"), "text/plain"); err != nil {
		return err
	}
	return store.Remove(ctx, key)
}
