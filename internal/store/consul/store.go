package consul

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/cenkalti/backoff/v5"
	"github.com/hashicorp/consul/api"
	"github.com/hashicorp/go-hclog"

	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/retry"
)

// These keys are relative to the store's prefix. The package comment describes them.
const (
	leaderKey    = "leader"
	heartbeatKey = "heartbeat"
	epochKey     = gang.EpochKey
	sealKey      = gang.SealKeyName
	logPrefix    = "log/"
	headKey      = logPrefix + "head"
)

const (
	defaultPrefix = "gangd/"
	// requestTimeout is the timeout of a non-blocking request.
	requestTimeout = 5 * time.Second
	// loadTimeout is the timeout for reading a whole prefix: 100,000 records take 10 to 18 s.
	loadTimeout = 60 * time.Second
	// watchTime is the wait time of a blocking query. With Consul's jitter of a sixteenth, it stays below 30 s, the
	// HTTP write timeout of some 1.22 releases and of common proxies.
	watchTime = 20 * time.Second
	retryMin  = 100 * time.Millisecond
	retryMax  = 2 * time.Second
)

// Identity holds an agent's name and addresses. The leader's Identity is the value of the lock's key.
type Identity struct {
	// Name is unique among the agents.
	Name string `json:"name"`
	// HTTPAddr and LinkAddr are the advertised addresses, as host:port.
	HTTPAddr string `json:"http"`
	LinkAddr string `json:"link"`
}

// Config configures a Store. Address and Token default to the environment variables of Consul's own tools
// (CONSUL_HTTP_ADDR and so on).
type Config struct {
	Address, Token string
	// Prefix is prepended to all keys. The default is "gangd/".
	Prefix   string
	Identity Identity
	Log      hclog.Logger
}

// writeBufferBytes is large enough for most transactions. A larger request is copied through a buffer that is
// allocated each time.
const writeBufferBytes = 64 << 10

// Store is gangd's client of one Consul agent. It is safe for concurrent use.
type Store struct {
	resolvers sync.Map // maps a service name to its *Resolver

	electionFailing, mirrorFailing atomic.Bool
	// staleNode is the local Consul node if it was stale at the last candidacy, and otherwise nil.
	staleNode atomic.Pointer[api.AgentMember]

	client    *api.Client
	anonymous anonymousClient
	prefix    string
	identity  Identity
	log       hclog.Logger
	dial      func(ctx context.Context, network, address string) (net.Conn, error)
}

// Open returns a Store, without contacting Consul.
func Open(cfg Config) (*Store, error) {
	conf := api.DefaultConfig()
	conf.Address = cmp.Or(cfg.Address, conf.Address)
	conf.Token = cmp.Or(cfg.Token, conf.Token)
	conf.Transport.WriteBufferSize = writeBufferBytes
	conf.Transport.DisableCompression = true // Consul is on a nearby network, and compression would cost it CPU time
	client, err := api.NewClient(conf)
	if err != nil {
		return nil, fmt.Errorf("open Consul at %s: %w", conf.Address, err)
	}
	s := &Store{client: client, prefix: cmp.Or(cfg.Prefix, defaultPrefix), identity: cfg.Identity, log: cfg.Log, dial: dialLeader}
	s.anonymous = newAnonymousClient(conf)
	if strings.HasPrefix(s.prefix, "/") || !strings.HasSuffix(s.prefix, "/") {
		return nil, fmt.Errorf("open Consul: prefix %q must end with a '/' and not begin with one", s.prefix)
	}
	if s.identity.Name == "" {
		return nil, errors.New("open Consul: the agent has no name")
	}
	for _, addr := range []string{s.identity.HTTPAddr, s.identity.LinkAddr} {
		if _, _, err := splitAddr(addr); err != nil {
			return nil, fmt.Errorf("open Consul: advertised address %q: %w", addr, err)
		}
	}
	if s.log == nil {
		s.log = hclog.NewNullLogger()
	}
	return s, nil
}

func splitAddr(addr string) (host string, port int, err error) {
	host, text, err := net.SplitHostPort(addr)
	if err != nil {
		return "", 0, err
	}
	n, err := strconv.ParseUint(text, 10, 16)
	return host, int(n), err
}

// KV is one key with its value.
type KV struct {
	// Key is relative to the store's prefix.
	Key   string
	Value []byte
	// Decoded is the value as a Mirror has decoded it. If it is set, Value is nil.
	Decoded any
}

// Get returns one key, with a consistent read.
func (s *Store) Get(ctx context.Context, key string) (kv KV, found bool, err error) {
	pair, _, err := s.get(ctx, key, &api.QueryOptions{RequireConsistent: true})
	if err != nil || pair == nil {
		return KV{}, false, err
	}
	return s.toKV(pair), true, nil
}

// Create sets a key unless it exists, and returns its resulting value. The write is not part of any term.
func (s *Store) Create(ctx context.Context, key string, value []byte) ([]byte, error) {
	if err := s.createIfMissing(ctx, key, string(value)); err != nil {
		return nil, err
	}
	kv, found, err := s.Get(ctx, key)
	if err == nil && !found {
		err = fmt.Errorf("create %s in Consul: the write was refused: check gangd's token", s.prefix+key)
	}
	return kv.Value, err
}

// Load returns all keys that begin with prefix, with a consistent read. It holds the whole response in memory.
func (s *Store) Load(ctx context.Context, prefix string) ([]KV, error) {
	ctx, cancel := context.WithTimeout(ctx, loadTimeout)
	defer cancel()
	pairs, _, err := s.list(ctx, prefix, &api.QueryOptions{RequireConsistent: true})
	if err != nil {
		return nil, err
	}
	all := make([]KV, len(pairs))
	for i, pair := range pairs {
		all[i] = s.toKV(pair)
	}
	return all, nil
}

// list reads a prefix. Consul omits keys that the token may not read, and still reports success. list treats that as
// an error, so that such records are not mistaken for deleted ones.
func (s *Store) list(ctx context.Context, prefix string, opts *api.QueryOptions) (api.KVPairs, *api.QueryMeta, error) {
	pairs, meta, err := s.client.KV().List(s.prefix+prefix, opts.WithContext(ctx))
	if err == nil && meta.ResultsFilteredByACLs {
		err = errors.New("results were filtered by ACLs: attach the policy terraform/policies/gangd.consul.policy.hcl to gangd's token")
	}
	if err != nil {
		return nil, nil, fmt.Errorf("read %s from Consul: %w", s.prefix+prefix, err)
	}
	return pairs, meta, nil
}

func (s *Store) toKV(pair *api.KVPair) KV {
	return KV{Key: strings.TrimPrefix(pair.Key, s.prefix), Value: pair.Value}
}

// get reads one key, and returns a nil pair if it does not exist. The timeout is extended by the wait time of a blocking query.
func (s *Store) get(ctx context.Context, key string, opts *api.QueryOptions) (*api.KVPair, *api.QueryMeta, error) {
	// Consul adds up to a sixteenth of the wait to spread the load.
	ctx, cancel := context.WithTimeout(ctx, requestTimeout+opts.WaitTime+opts.WaitTime/8)
	defer cancel()
	pair, meta, err := s.client.KV().Get(s.prefix+key, opts.WithContext(ctx))
	if err != nil {
		return nil, nil, fmt.Errorf("read %s from Consul: %w", s.prefix+key, err)
	}
	return pair, meta, nil
}

// retrier logs the consecutive failures of one loop, and backs off after each.
type retrier struct {
	log     hclog.Logger
	message string // the log message for a failure
	delays  backoff.BackOff
}

func (s *Store) newRetrier(message string) *retrier {
	return &retrier{log: s.log, message: message, delays: retry.Exponential(retryMin, retryMax)}
}

// logAndWait logs err and backs off. It returns ctx's error if ctx ends first.
func (r *retrier) logAndWait(ctx context.Context, err error) error {
	wait := r.delays.NextBackOff()
	if ctx.Err() == nil {
		r.log.Warn(r.message+"; retrying", "error", err, "wait", wait)
	}
	return retry.Sleep(ctx, wait)
}

func (r *retrier) reset() { r.delays.Reset() }
