package link

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"strconv"
	"strings"
	"time"

	consulapi "github.com/hashicorp/consul/api"

	"github.com/gangd/gangd/internal/gang"
)

// Resolver finds addresses (host:port) at which gangd's link may be reached.
type Resolver interface {
	Addresses(ctx context.Context) ([]string, error)
}

// Static resolves to the given addresses.
func Static(addresses []string) Resolver { return static(addresses) }

type static []string

func (s static) Addresses(context.Context) ([]string, error) { return s, nil }

// ConsulCatalog resolves through the catalog of the Consul agent at address (host:port or URL). It includes agents
// that fail their health checks, because a follower can still redirect, and Consul may be wrong. The token needs read
// access to nodes and the service. It defaults to CONSUL_HTTP_TOKEN.
func ConsulCatalog(address, token string) Resolver { return catalog{address, token} }

type catalog struct{ address, token string }

func (c catalog) Addresses(ctx context.Context) ([]string, error) {
	// Close the connection after each query. Queries are rare, but during a long outage many processes repeat them,
	// and Consul refuses a host that has 200 connections.
	cfg := consulapi.DefaultNonPooledConfig()
	cfg.Address = c.address
	cfg.Token = cmp.Or(c.token, cfg.Token)
	client, err := consulapi.NewClient(cfg)
	if err != nil {
		return nil, fmt.Errorf("look up %s in Consul at %s: %w", gang.LinkService, c.address, err)
	}
	ctx, cancel := context.WithTimeout(ctx, 2*time.Second)
	defer cancel()
	found, _, err := client.Catalog().Service(gang.LinkService, "", (&consulapi.QueryOptions{AllowStale: true}).WithContext(ctx))
	if err != nil {
		return nil, fmt.Errorf("look up %s in Consul at %s: %w", gang.LinkService, c.address, err)
	}
	var out []string
	for _, s := range found {
		host := cmp.Or(s.ServiceAddress, s.Address)
		out = append(out, net.JoinHostPort(host, strconv.Itoa(s.ServicePort)))
	}
	return out, nil
}

// Chain returns a resolver that queries each resolver in turn, and combines their results.
func Chain(resolvers ...Resolver) Resolver { return chain(resolvers) }

type chain []Resolver

func (c chain) Addresses(ctx context.Context) ([]string, error) {
	var out []string
	var errs []error
	for _, r := range c {
		found, err := r.Addresses(ctx)
		if err != nil {
			errs = append(errs, err)
		}
		out = append(out, found...)
	}
	if len(out) == 0 {
		return nil, errors.Join(append(errs, errors.New("no gangd link address found: set gangd_addrs, or set consul_addr to a Consul agent in which gangd is registered"))...)
	}
	return out, nil
}

// BootID returns an identifier that changes with each boot of this machine, or "" if the kernel provides none.
func BootID() string {
	b, err := os.ReadFile("/proc/sys/kernel/random/boot_id")
	if err != nil {
		return ""
	}
	return strings.TrimSpace(string(b))
}
