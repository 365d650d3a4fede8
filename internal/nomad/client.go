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
	// requestTimeout is the timeout of one request.
	requestTimeout = 10 * time.Second
	// listTimeout is the timeout for reading all pages of a list.
	listTimeout = 60 * time.Second
	// pageSize is the number of list entries per request.
	pageSize = 1000
)

// Config configures a Client. Empty fields default to the environment variables of Nomad's CLI, such as NOMAD_ADDR.
type Config struct {
	Address, Namespace, Token string
	Log                       hclog.Logger
	// NodePool is the node pool in which lanes run. If it is empty, each lane uses its template's pool.
	NodePool string
	// AgentURL is where browsers reach gangd, for links from Nomad's web UI.
	AgentURL string
}

// Client is a connection to one Nomad agent, with caches of nodes and templates. It is safe for concurrent use. A
// process should open only one, because each has its own pool of up to maxConnections.
type Client struct {
	api *api.Client
	// anonymous is a client without credentials.
	anonymous *api.Client
	log       hclog.Logger
	// driver is the task driver that templates must use. Tests override it.
	driver string
	// namespace is the namespace of templates and lanes.
	namespace string
	// ownNamespaceOnly is true if the token may read allocations only in namespace.
	ownNamespaceOnly atomic.Bool
	// watchFailing is true from a failure of Watch until its next Resync.
	watchFailing atomic.Bool
	// pool is Config.NodePool.
	pool     string
	agentURL string
	// sharedNodes holds the IDs of the nodes on which Watch saw a shared device group.
	sharedNodes   sync.Map
	knownNodes    nodeCache
	templateCache templateCache
	queues        *batchQueues
	// reconcileEvery is reconcileInterval, except in tests.
	reconcileEvery time.Duration
}

// Open returns a Client. It sends no request.
func Open(cfg Config) (*Client, error) {
	conf := api.DefaultConfig()
	setIfNotEmpty(&conf.Address, cfg.Address)
	setIfNotEmpty(&conf.Namespace, cfg.Namespace)
	setIfNotEmpty(&conf.SecretID, cfg.Token)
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
	c.queues = new(batchQueues)
	c.agentURL = cfg.AgentURL
	c.reconcileEvery = reconcileInterval
	if c.log == nil {
		c.log = hclog.NewNullLogger()
	}
	return c, nil
}

// Uncached returns a client that shares c's connections and batch queues, but not its node and template caches or its log.
func (c *Client) Uncached() *Client {
	return &Client{
		api: c.api, anonymous: c.anonymous, log: hclog.NewNullLogger(), driver: c.driver, namespace: c.namespace,
		pool: c.pool, queues: c.queues, agentURL: c.agentURL, reconcileEvery: c.reconcileEvery,
	}
}

func setIfNotEmpty(field *string, value string) {
	if value != "" {
		*field = value
	}
}

// queryOptions returns options for a read that is canceled with ctx or after timeout. They never allow a stale read.
func queryOptions(ctx context.Context, timeout time.Duration) (*api.QueryOptions, context.CancelFunc) {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	return new(api.QueryOptions).WithContext(ctx), cancel
}

// writeOptions returns options for a write that is canceled with ctx or after requestTimeout.
func writeOptions(ctx context.Context) (*api.WriteOptions, context.CancelFunc) {
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	return new(api.WriteOptions).WithContext(ctx), cancel
}

func isNotFound(err error) bool {
	var response api.UnexpectedResponseError
	return errors.As(err, &response) && response.StatusCode() == http.StatusNotFound
}

// listUnpaged reads a list of allocations or evaluations with one request, and returns its Raft index. These lists
// cannot be paged: their page tokens start with a Raft index, but Nomad before 1.10.2 compares them as text, and so
// repeats or skips entries (hashicorp/nomad#25435).
func listUnpaged(ctx context.Context, opts api.QueryOptions, fetch func(*api.QueryOptions) (*api.QueryMeta, error)) (index uint64, err error) {
	ctx, cancel := context.WithTimeout(ctx, listTimeout)
	defer cancel()
	meta, err := fetch(opts.WithContext(ctx))
	if err != nil {
		return 0, err
	}
	return meta.LastIndex, nil
}

// listPages calls fetch for each page of a list, and returns the Raft index of the first page.
func listPages(ctx context.Context, opts api.QueryOptions, fetch func(*api.QueryOptions) (*api.QueryMeta, error)) (index uint64, err error) {
	ctx, cancel := context.WithTimeout(ctx, listTimeout)
	defer cancel()
	opts.PerPage = pageSize
	for {
		meta, err := fetch(opts.WithContext(ctx))
		if err != nil {
			return 0, err
		}
		// Keep the first page's index. The event stream reports any change made while later pages were read.
		if index == 0 {
			index = meta.LastIndex
		}
		if meta.NextToken == "" {
			return index, nil
		}
		opts.NextToken = meta.NextToken
	}
}
