package tlsconfig

import (
	"crypto/tls"
	"net"
	"os"
	"sync/atomic"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/gangd/gangd/internal/auth/tlsconfig/tlstest"
)

// serve accepts TLS handshakes in the background, and returns its address.
func serve(t *testing.T, cfg *tls.Config) string {
	t.Helper()
	l, err := tls.Listen("tcp", "127.0.0.1:0", cfg)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { l.Close() })
	go func() {
		for {
			conn, err := l.Accept()
			if err != nil {
				return
			}
			go func() {
				defer conn.Close()
				if conn.(*tls.Conn).Handshake() == nil {
					_, _ = conn.Write([]byte("x"))
				}
			}()
		}
	}()
	return l.Addr().String()
}

// handshake connects to address and returns the name in the server's certificate. It also reads from the connection,
// because with TLS 1.3 a client learns only then that it was rejected.
func handshake(address string, cfg *tls.Config) (string, error) {
	conn, err := tls.DialWithDialer(&net.Dialer{Timeout: 10 * time.Second}, "tcp", address, cfg)
	if err != nil {
		return "", err
	}
	defer conn.Close()
	if _, err := conn.Read(make([]byte, 1)); err != nil {
		return "", err
	}
	return conn.ConnectionState().PeerCertificates[0].Subject.CommonName, nil
}

func TestHandshake_VerifiesBothPeers(t *testing.T) {
	trustedCA, otherCA := tlstest.New(t), tlstest.New(t)
	cert, key := trustedCA.Issue("gangd")
	nodeCert, nodeKey := trustedCA.Issue("dgx-07")
	otherCert, otherKey := otherCA.Issue("dgx-07")
	serverOnlyTLS, err := Files{Cert: cert, Key: key}.Server("h2", "", hclog.NewNullLogger())
	if err != nil {
		t.Fatal(err)
	}
	mutualTLS, err := Files{Cert: cert, Key: key}.Server("h2", trustedCA.File, hclog.NewNullLogger())
	if err != nil {
		t.Fatal(err)
	}
	for name, c := range map[string]struct {
		server *tls.Config
		client Files
		change func(*tls.Config)
		ok     bool
	}{
		"the same CA":          {serverOnlyTLS, Files{CA: trustedCA.File}, nil, true},
		"another CA":           {serverOnlyTLS, Files{CA: otherCA.File}, nil, false},
		"the system's CAs":     {serverOnlyTLS, Files{}, nil, false},
		"matching server name": {serverOnlyTLS, Files{CA: trustedCA.File, ServerName: "gangd"}, nil, true},
		"wrong server name":    {serverOnlyTLS, Files{CA: trustedCA.File, ServerName: "consul"}, nil, false},
		"TLS 1.1": {serverOnlyTLS, Files{CA: trustedCA.File}, func(c *tls.Config) {
			c.MinVersion = tls.VersionTLS10
			c.MaxVersion = tls.VersionTLS11
		}, false},
		"a node without a certificate":                   {mutualTLS, Files{CA: trustedCA.File}, nil, false},
		"a node with a certificate from another CA":      {mutualTLS, Files{CA: trustedCA.File, Cert: otherCert, Key: otherKey}, nil, false},
		"a node with a certificate":                      {mutualTLS, Files{CA: trustedCA.File, Cert: nodeCert, Key: nodeKey}, nil, true},
		"a node with a certificate that is not required": {serverOnlyTLS, Files{CA: trustedCA.File, Cert: nodeCert, Key: nodeKey}, nil, true},
	} {
		cfg, err := c.client.Client("127.0.0.1")
		if err != nil {
			t.Fatal(err)
		}
		if c.change != nil {
			c.change(cfg)
		}
		if commonName, err := handshake(serve(t, c.server), cfg); (err == nil) != c.ok || c.ok && commonName != "gangd" {
			t.Errorf("%s: %q, %v", name, commonName, err)
		}
	}
}

// lineCounter counts log lines.
type lineCounter struct{ atomic.Int32 }

func (l *lineCounter) Write(p []byte) (int, error) {
	l.Add(1)
	return len(p), nil
}

// A certificate is renewed by overwriting its files. While the certificate and the key do not match, the previous
// pair stays in use, and the error is logged once, however many clients connect.
func TestServer_ReloadsCertificates(t *testing.T) {
	ca := tlstest.New(t)
	cert, key := ca.Issue("old")
	var logged lineCounter
	cfg, err := Files{Cert: cert, Key: key}.Server("http/1.1", "", hclog.New(&hclog.LoggerOptions{Output: &logged}))
	if err != nil {
		t.Fatal(err)
	}
	address := serve(t, cfg)
	client, err := Files{CA: ca.File}.Client("127.0.0.1")
	if err != nil {
		t.Fatal(err)
	}
	newCert, newKey := ca.Issue("new")
	move := func(from, to string) {
		later := time.Now().Add(time.Minute) // differs even if the file system's timestamps are coarse
		if err := os.Chtimes(from, later, later); err != nil {
			t.Fatal(err)
		}
		if err := os.Rename(from, to); err != nil {
			t.Fatal(err)
		}
	}
	check := func(want string) {
		t.Helper()
		if commonName, err := handshake(address, client); commonName != want {
			t.Errorf("common name = %q, %v; want %q", commonName, err, want)
		}
	}
	check("old")
	move(newCert, cert)
	check("old")
	check("old")
	if n := logged.Load(); n != 1 {
		t.Errorf("%d lines were logged, want 1", n)
	}
	move(newKey, key)
	check("new")
}
