// Package guard keeps the Nomad Autoscaler from removing a node that has files left to upload.
//
// The Autoscaler's targets have no hook for that. However, they list a node's allocations before they select it, and
// again just before they remove it, and they keep the node if that request fails. The guard is a proxy for Nomad's
// API that fails the request while the node has uploads.
package guard

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"net/http"
	"net/http/httputil"
	"net/url"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"time"

	"github.com/hashicorp/nomad/api"
)

const headerTimeout = 10 * time.Second

// Proxy serves Nomad's API on a Unix socket.
type Proxy struct {
	server   http.Server
	listener net.Listener
	used     atomic.Bool
}

// Listen starts a Proxy on a Unix socket at path, replacing any existing socket. The socket's directory must be
// private, because the proxy forwards requests with Nomad's client certificate.
func Listen(path string, nomad *api.Config) (*Proxy, error) {
	if nomad.Address == "unix://"+path {
		return nil, errors.New("the guard cannot forward to its own socket")
	}
	handler, err := newHandler(nomad)
	if err != nil {
		return nil, err
	}
	dir := filepath.Dir(path)
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return nil, err
	}
	if info, err := os.Stat(dir); err != nil || info.Mode().Perm()&0o077 != 0 {
		return nil, errors.Join(fmt.Errorf("%s must have mode 0700", dir), err)
	}
	if info, err := os.Lstat(path); err == nil && info.Mode().Type() == fs.ModeSocket {
		_ = os.Remove(path) // if this fails, so does the call to listen
	}
	listener, err := net.ListenUnix("unix", &net.UnixAddr{Name: path})
	if err != nil {
		return nil, err
	}
	listener.SetUnlinkOnClose(false) // after a reload, the path belongs to the next proxy
	p := &Proxy{listener: listener}
	p.server.ReadHeaderTimeout = headerTimeout
	p.server.Handler = http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		p.used.Store(true)
		handler.ServeHTTP(w, r)
	})
	go func() { _ = p.server.Serve(listener) }() // returns after Close
	return p, nil
}

// CheckUsed returns an error until the proxy has received a request.
//
// A target lists Nomad's nodes before each query of its policy. An error at the time of a query therefore means that
// the target bypasses the guard. Requests do not identify their target, so the check passes if any one target uses
// the guard.
func (p *Proxy) CheckUsed() error {
	if p.used.Load() {
		return nil
	}
	return fmt.Errorf("no target has used the upload guard, so a node could be removed before it has uploaded its files: "+
		`set nomad_address = "unix://%s" in the config of each target block, and restart the Autoscaler`, p.listener.Addr())
}

// Close stops accepting requests, but lets requests in progress finish.
func (p *Proxy) Close() error {
	p.server.SetKeepAlivesEnabled(false)
	return p.listener.Close()
}

func newHandler(nomad *api.Config) (http.Handler, error) {
	config := *nomad
	config.Address = cmp.Or(config.Address, api.DefaultConfig().Address)
	socket, isSocket := strings.CutPrefix(config.Address, "unix://")
	if isSocket {
		config.Address = "http://127.0.0.1" // the address that Nomad's API client uses for a Unix socket
	}
	target, err := url.Parse(config.Address)
	if err != nil || target.Scheme != "http" && target.Scheme != "https" {
		return nil, fmt.Errorf("the address of Nomad must be an HTTP, HTTPS or unix URL, not %q", config.Address)
	}
	if config.HttpClient == nil {
		transport := http.DefaultTransport.(*http.Transport).Clone()
		transport.TLSClientConfig = &tls.Config{MinVersion: tls.VersionTLS12}
		if isSocket {
			transport.DialContext = func(ctx context.Context, _, _ string) (net.Conn, error) {
				return new(net.Dialer).DialContext(ctx, "unix", socket)
			}
		}
		config.HttpClient = &http.Client{Transport: transport}
		if err := api.ConfigureTLS(config.HttpClient, config.TLSConfig); err != nil {
			return nil, err
		}
	}
	client, err := api.NewClient(&config)
	if err != nil {
		return nil, err
	}
	forward := &httputil.ReverseProxy{
		Transport: config.HttpClient.Transport,
		Rewrite:   func(r *httputil.ProxyRequest) { r.SetURL(target) },
		ErrorHandler: func(w http.ResponseWriter, _ *http.Request, err error) {
			http.Error(w, err.Error(), http.StatusBadGateway)
		},
	}
	mux := http.NewServeMux()
	mux.Handle("/v1/node/{id}/allocations", allocationsHandler{client})
	mux.Handle("/v1/node/{id}/drain", drainHandler{client, forward})
	mux.Handle("/", forward)
	return mux, nil
}

func queryOf(r *http.Request) *api.QueryOptions {
	params := r.URL.Query()
	return &api.QueryOptions{AuthToken: r.Header.Get("X-Nomad-Token"), Region: params.Get("region"), Namespace: params.Get("namespace")}
}
