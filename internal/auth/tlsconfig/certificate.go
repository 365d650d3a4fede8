// Package tlsconfig builds TLS configurations from certificate and key files. They are
// read again when they change, so that a certificate is renewed without a restart.
package tlsconfig

import (
	"cmp"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"os"
	"sync"
	"time"

	"github.com/hashicorp/go-hclog"
)

// minVersion is the oldest TLS that is spoken.
const minVersion = tls.VersionTLS12

// Files are those of one process, in PEM.
type Files struct {
	// Cert and Key are its own certificate, with those between it and the CA, and its key.
	Cert, Key string
	// CA holds the certificates that vouch for the others; the system's count where it
	// is empty.
	CA string
	// ServerName is the name that certificates of gangd's agents are held against; where it
	// is empty, the host that is connected to.
	ServerName string
}

// Client returns how to connect to an agent at host.
func (f Files) Client(host string) (*tls.Config, error) {
	cfg := &tls.Config{MinVersion: minVersion, ServerName: cmp.Or(f.ServerName, host)}
	var err error
	if f.CA != "" {
		cfg.RootCAs, err = pool(f.CA)
		if err != nil {
			return nil, err
		}
	}
	if f.Cert != "" {
		cfg.Certificates, err = f.own()
		if err != nil {
			return nil, err
		}
	}
	return cfg, nil
}

// own reads the process's own certificate with its key.
func (f Files) own() ([]tls.Certificate, error) {
	pair, err := tls.LoadX509KeyPair(f.Cert, f.Key)
	if err != nil {
		return nil, fmt.Errorf("read the certificate %s and its key %s: %w", f.Cert, f.Key, err)
	}
	return []tls.Certificate{pair}, nil
}

func pool(path string) (*x509.CertPool, error) {
	pem, err := os.ReadFile(path)
	if err != nil {
		return nil, fmt.Errorf("read CA certificates: %w", err)
	}
	out := x509.NewCertPool()
	if !out.AppendCertsFromPEM(pem) {
		return nil, fmt.Errorf("read CA certificates: no PEM certificates in %s", path)
	}
	return out, nil
}

// Server returns how to serve a protocol ("http/1.1" or "h2"). Where nodeCA is not empty,
// whoever connects must have a certificate that one in that file vouches for. A change of
// the files that cannot be used is logged, and what was there before stays.
func (f Files) Server(protocol, nodeCA string, log hclog.Logger) (*tls.Config, error) {
	s := &server{files: f, protocol: protocol, nodeCA: nodeCA, log: log}
	s.stamp = s.changed()
	first, err := s.load()
	if err != nil {
		return nil, err
	}
	s.now = first
	cfg := first.Clone()
	cfg.GetConfigForClient = func(*tls.ClientHelloInfo) (*tls.Config, error) { return s.current(), nil }
	return cfg, nil
}

type server struct {
	files            Files
	protocol, nodeCA string
	log              hclog.Logger

	mu    sync.Mutex
	now   *tls.Config
	stamp [3]time.Time
	// fault is why the files cannot be used, as it was logged: whoever connects has them
	// read again.
	fault string
}

func (s *server) load() (*tls.Config, error) {
	if s.files.Cert == "" || s.files.Key == "" {
		return nil, errors.New("serving TLS requires a certificate and its key")
	}
	own, err := s.files.own()
	if err != nil {
		return nil, err
	}
	cfg := &tls.Config{MinVersion: minVersion, Certificates: own, NextProtos: []string{s.protocol}}
	if s.nodeCA != "" {
		cfg.ClientAuth = tls.RequireAndVerifyClientCert
		cfg.ClientCAs, err = pool(s.nodeCA)
	}
	return cfg, err
}

// changed is when each file was last written.
func (s *server) changed() (at [3]time.Time) {
	for i, path := range []string{s.files.Cert, s.files.Key, s.nodeCA} {
		if info, err := os.Stat(path); err == nil {
			at[i] = info.ModTime()
		}
	}
	return at
}

func (s *server) current() *tls.Config {
	s.mu.Lock()
	defer s.mu.Unlock()
	stamp := s.changed()
	if stamp == s.stamp {
		return s.now
	}
	next, err := s.load()
	if err != nil { // the key may not be there yet
		if s.fault != err.Error() {
			s.fault = err.Error()
			s.log.Warn("failed to reload certificates; keeping the previous ones", "error", err)
		}
		return s.now
	}
	s.now = next
	s.stamp = stamp
	s.fault = ""
	return next
}
