package consul

import (
	"cmp"
	"context"
	"fmt"
	"net"
	"slices"
	"strconv"
	"sync/atomic"
	"time"

	"github.com/hashicorp/consul/api"
	"golang.org/x/sync/singleflight"
)

const (
	instancesTTL = time.Second
	// refreshWait is how long a caller waits for Consul before it uses an expired list.
	refreshWait = 100 * time.Millisecond
)

// Instances returns the host:port of each healthy instance of a service that the token may read.
func (s *Store) Instances(ctx context.Context, service string) (addrs []string, _ error) {
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	found, _, err := s.client.Health().Service(service, "", true, (&api.QueryOptions{AllowStale: true}).WithContext(ctx))
	if err != nil {
		return nil, fmt.Errorf("look up service %s in Consul: %w", service, err)
	}
	for _, e := range found {
		addrs = append(addrs, net.JoinHostPort(cmp.Or(e.Service.Address, e.Node.Address), strconv.Itoa(e.Service.Port)))
	}
	slices.Sort(addrs)
	return addrs, nil
}

// Resolver rotates through a service's healthy instances, and keeps the last list while Consul is down.
type Resolver struct {
	store     *Store
	service   string
	refreshes singleflight.Group
	list      atomic.Pointer[instanceList]
	turn      atomic.Uint64
}

type instanceList struct {
	addrs []string
	at    time.Time
	err   error
}

// Resolver returns the resolver for a service. It is always the same one, so that its list survives a reload.
func (s *Store) Resolver(service string) *Resolver {
	r := &Resolver{store: s, service: service}
	r.list.Store(&instanceList{})
	shared, _ := s.resolvers.LoadOrStore(service, r)
	return shared.(*Resolver)
}

// Next returns the host:port for one request.
func (r *Resolver) Next(ctx context.Context) (string, error) {
	if cached := r.list.Load(); time.Since(cached.at) > instancesTTL {
		var fallback <-chan time.Time
		if len(cached.addrs) > 0 {
			fallback = time.After(refreshWait)
		}
		select {
		case <-r.refreshes.DoChan("", r.refresh):
		case <-fallback:
		case <-ctx.Done():
			return "", ctx.Err()
		}
	}
	list := r.list.Load()
	if len(list.addrs) == 0 {
		return "", cmp.Or(list.err, fmt.Errorf("service %s has no healthy instance in Consul", r.service))
	}
	return list.addrs[r.turn.Add(1)%uint64(len(list.addrs))], nil
}

// Len returns the number of instances that Next last found.
func (r *Resolver) Len() int { return len(r.list.Load().addrs) }

func (r *Resolver) refresh() (any, error) {
	addrs, err := r.store.Instances(context.Background(), r.service)
	if err != nil {
		addrs = r.list.Load().addrs
	}
	r.list.Store(&instanceList{addrs, time.Now(), err})
	return nil, nil
}
