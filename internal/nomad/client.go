package nomad

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/http"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/nomad/api"
)

const (
	// requestTimeout bounds one request.
	requestTimeout = 10 * time.Second
	// listTimeout bounds the reading of a whole list, page by page.
	listTimeout = 60 * time.Second
	// pageSize is how many entries of a list come with one request.
	pageSize = 1000
)

// Config of a Client. Empty fields fall back to what Nomad's own tools take
// from the environment (NOMAD_ADDR and so on).
type Config struct {
	Address, Namespace, Token string
	Log                       hclog.Logger
	// NodePool is the pool in which lanes run; if empty, that of their template.
	NodePool string
	// AgentURL is where browsers reach gangd, for links from Nomad's web UI.
	AgentURL string
}

// Client speaks to one Nomad agent. It is safe for use by many goroutines.
// A process should open only one, because each has its own pool of up to maxConnections.
type Client struct {
	api *api.Client
	// anonymous has no credentials.
	anonymous *api.Client
	log       hclog.Logger
	// driver runs the templates' tasks; tests have another.
	driver string
	// namespace is that of templates and lanes.
	namespace string
	// narrowed: the token may read the allocations of that one alone.
	narrowed atomic.Bool
	// watchFails is set from a failure of Watch until its next Resync.
	watchFails atomic.Bool
	// pool is Config.NodePool.
	pool     string
	agentURL string
	// sharedNodes has the IDs of the nodes with a shared device group, as Watch saw them.
	sharedNodes sync.Map
	knownNodes  nodeCache
	recent      templateCache
	// reconcileEvery is reconcileInterval, except in tests.
	reconcileEvery time.Duration
}

// Open prepares a Client; it sends nothing yet.
func Open(cfg Config) (*Client, error) {
	conf := api.DefaultConfig()
	override(&conf.Address, cfg.Address)
	override(&conf.Namespace, cfg.Namespace)
	override(&conf.SecretID, cfg.Token)
	var err error
	conf.HttpClient, err = newHTTPClient(conf)
	if err != nil {
		return nil, fmt.Errorf("open Nomad at %s: %w", conf.Address, err)
	}
	client, err := api.NewClient(conf)
	if err != nil {
		return nil, fmt.Errorf("open Nomad at %s: %w", conf.Address, err)
	}
	c := &Client{api: client, log: cfg.Log, driver: Driver, namespace: cmp.Or(conf.Namespace, api.DefaultNamespace)}
	c.anonymous, err = openAnonymous(conf)
	if err != nil {
		return nil, fmt.Errorf("open Nomad at %s: %w", conf.Address, err)
	}
	c.pool = cfg.NodePool
	c.agentURL = cfg.AgentURL
	c.reconcileEvery = reconcileInterval
	if c.log == nil {
		c.log = hclog.NewNullLogger()
	}
	return c, nil
}

// Uncached returns a client that shares c's connections, but not its caches or its log.
func (c *Client) Uncached() *Client {
	return &Client{
		api: c.api, anonymous: c.anonymous, log: hclog.NewNullLogger(), driver: c.driver, namespace: c.namespace,
		pool: c.pool, agentURL: c.agentURL, reconcileEvery: c.reconcileEvery,
	}
}

func override(field *string, value string) {
	if value != "" {
		*field = value
	}
}

// query makes the options of a read that ends with ctx or after d. Reads are
// never stale.
func query(ctx context.Context, d time.Duration) (*api.QueryOptions, context.CancelFunc) {
	ctx, cancel := context.WithTimeout(ctx, d)
	return new(api.QueryOptions).WithContext(ctx), cancel
}

func write(ctx context.Context) (*api.WriteOptions, context.CancelFunc) {
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	return new(api.WriteOptions).WithContext(ctx), cancel
}

func isNotFound(err error) bool {
	var response api.UnexpectedResponseError
	return errors.As(err, &response) && response.StatusCode() == http.StatusNotFound
}

// unpaged reads a list of allocations or evaluations with one request. Nomad
// before 1.10.2 compares their page tokens, which start with a Raft index, as
// text, and so repeats or skips entries (hashicorp/nomad#25435).
func unpaged(ctx context.Context, opts api.QueryOptions, fetch func(*api.QueryOptions) (*api.QueryMeta, error)) (index uint64, err error) {
	ctx, cancel := context.WithTimeout(ctx, listTimeout)
	defer cancel()
	meta, err := fetch(opts.WithContext(ctx))
	if err != nil {
		return 0, err
	}
	return meta.LastIndex, nil
}

// pages calls fetch for one page after the other.
func pages(ctx context.Context, opts api.QueryOptions, fetch func(*api.QueryOptions) (*api.QueryMeta, error)) (index uint64, err error) {
	ctx, cancel := context.WithTimeout(ctx, listTimeout)
	defer cancel()
	opts.PerPage = pageSize
	for {
		meta, err := fetch(opts.WithContext(ctx))
		if err != nil {
			return 0, err
		}
		// What changed while later pages were read is told by the stream too.
		if index == 0 {
			index = meta.LastIndex
		}
		if meta.NextToken == "" {
			return index, nil
		}
		opts.NextToken = meta.NextToken
	}
}
