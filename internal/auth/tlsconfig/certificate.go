// Package tlsconfig builds TLS configurations from certificate and key files. It reloads the files when they change,
// so that a certificate can be renewed without a restart.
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

// minVersion is the oldest supported TLS version.
const minVersion = tls.VersionTLS12

// Files holds the paths of one process's PEM files.
type Files struct {
	// Cert holds the process's certificate and any intermediate certificates. Key holds its private key.
	Cert, Key string
	// CA holds the CA certificates that verify peers. If it is empty, the system's roots are used.
	CA string
	// ServerName is the name against which agents' certificates are verified. It defaults to the host being dialed.
	ServerName string
}

// Client returns the TLS configuration for connecting to an agent at host.
func (f Files) Client(host string) (*tls.Config, error) {
	cfg := &tls.Config{MinVersion: minVersion, ServerName: cmp.Or(f.ServerName, host)}
	var err error
	if f.CA != "" {
		cfg.RootCAs, err = loadCertPool(f.CA)
		if err != nil {
			return nil, err
		}
	}
	if f.Cert != "" {
		cfg.Certificates, err = f.loadKeyPair()
		if err != nil {
			return nil, err
		}
	}
	return cfg, nil
}

// loadKeyPair reads the process's own certificate and key.
func (f Files) loadKeyPair() ([]tls.Certificate, error) {
	pair, err := tls.LoadX509KeyPair(f.Cert, f.Key)
	if err != nil {
		return nil, fmt.Errorf("read the certificate %s and its key %s: %w", f.Cert, f.Key, err)
	}
	return []tls.Certificate{pair}, nil
}

func loadCertPool(path string) (*x509.CertPool, error) {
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

// Server returns the TLS configuration for serving a protocol ("http/1.1" or "h2"). If nodeCA is not empty, clients
// must present a certificate signed by a CA in that file. If the files change and cannot be loaded, the error is
// logged and the previous configuration stays in use.
func (f Files) Server(protocol, nodeCA string, log hclog.Logger) (*tls.Config, error) {
	s := &server{files: f, protocol: protocol, nodeCA: nodeCA, log: log}
	s.loadedModTimes = s.modTimes()
	first, err := s.load()
	if err != nil {
		return nil, err
	}
	s.config = first
	cfg := first.Clone()
	cfg.GetConfigForClient = func(*tls.ClientHelloInfo) (*tls.Config, error) { return s.current(), nil }
	return cfg, nil
}

// server holds a server's TLS configuration, and reloads it when its files change.
type server struct {
	files            Files
	protocol, nodeCA string
	log              hclog.Logger

	mu             sync.Mutex
	config         *tls.Config
	loadedModTimes [3]time.Time
	// lastError is the load error that was last logged. Every connection retries the load, so this suppresses duplicates.
	lastError string
}

func (s *server) load() (*tls.Config, error) {
	if s.files.Cert == "" || s.files.Key == "" {
		return nil, errors.New("serving TLS requires a certificate and its key")
	}
	certificates, err := s.files.loadKeyPair()
	if err != nil {
		return nil, err
	}
	cfg := &tls.Config{MinVersion: minVersion, Certificates: certificates, NextProtos: []string{s.protocol}}
	if s.nodeCA != "" {
		cfg.ClientAuth = tls.RequireAndVerifyClientCert
		cfg.ClientCAs, err = loadCertPool(s.nodeCA)
	}
	return cfg, err
}

// modTimes returns each file's modification time.
func (s *server) modTimes() (at [3]time.Time) {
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
	modTimes := s.modTimes()
	if modTimes == s.loadedModTimes {
		return s.config
	}
	next, err := s.load()
	if err != nil { // the new key may not have been written yet
		if s.lastError != err.Error() {
			s.lastError = err.Error()
			s.log.Warn("failed to reload certificates; keeping the previous ones", "error", err)
		}
		return s.config
	}
	s.config = next
	s.loadedModTimes = modTimes
	s.lastError = ""
	return next
}
